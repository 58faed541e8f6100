package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// If work is not getting done, "kelpie top" must tell the operator, and it must raise no false alarm either. So a
// run calls that command every 5 s, and records the problems that it shows. One such call is a "look". The judge
// compares the looks with the troubles that it finds in the rest of the history.

const (
	lookEvery   = 5 * time.Second
	lookTimeout = 20 * time.Second
	// shortestWatched is the length of the shortest run in which a trouble can last until it must be reported.
	shortestWatched = 2 * time.Minute
)

// recordLooks calls "kelpie top" as an operator would, until ctx ends. It calls the binary under test, because a
// bug in that binary's rules for problems would stay hidden if the run used its own code. It does nothing in a
// short run with faults: no trouble there lasts long enough to be reported, and the calls would disturb the times
// that the run measures.
func (r *run) recordLooks(ctx context.Context) error {
	if r.plan.Settings.Duration < shortestWatched && !r.plan.IsCalm() {
		return nil
	}
	looks, err := history.Append(filepath.Join(r.Dir, evidence.LooksFile))
	if err != nil {
		return err
	}
	defer looks.Close()
	for history.Sleep(ctx, lookEvery) == nil {
		if look := r.look(ctx); ctx.Err() == nil {
			if err := looks.Write(look); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *run) look(ctx context.Context) (look evidence.Look) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	var stderr bytes.Buffer
	top := exec.CommandContext(ctx, r.Kelpie, "top", "--json", "--redis", r.store.url, "--prefix", r.prefix)
	top.Env, top.Stderr = append(os.Environ(), "KELPIE_CONFIG=off"), &stderr
	look.T = history.Now()
	out, err := top.Output()
	if err == nil {
		err = json.Unmarshal(out, &struct{ Problems *[]evidence.Problem }{&look.Problems})
	}
	if err != nil {
		look.Error = err.Error() + ": " + stderr.String()
	}
	look.End = history.Now()
	return look
}
