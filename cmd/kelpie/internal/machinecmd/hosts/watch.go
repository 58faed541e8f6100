package hosts

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/rollout"
)

// BadRelease is the verdict that a rollout must stop.
type BadRelease struct{ Fault string }

func (b BadRelease) Error() string { return b.Fault }

// Watch looks at a host each second until there is a verdict. config is the file with the Redis of the
// nodes, or "". A restart without a time gets that of the first look.
func (o *Operator) Watch(ctx context.Context, host, config string, w rollout.Watch, say func(string)) error {
	for {
		s, err := o.sample(ctx, host, config, w.Unit)
		if err != nil {
			return err
		}
		if last := &w.Restarted[len(w.Restarted)-1]; last.At.IsZero() {
			last.At = s.Now
		}
		var v rollout.Verdict
		if w, v = rollout.Judge(w, s); v.Note != "" {
			say(v.Note)
		}
		if v.Fault != "" {
			return BadRelease{v.Fault}
		} else if v.IsOver {
			return nil
		}
		if err := Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// watchNode also judges the nodes of the same unit that were restarted before.
func (o *Operator) watchNode(ctx context.Context, s plan.Step, earlier map[string][]rollout.Restart) error {
	unit := s.Node.Unit
	earlier[unit] = append(earlier[unit], rollout.Restart{Name: s.Node.Name})
	return o.Watch(ctx, s.Host, s.Node.Config, rollout.Watch{Unit: unit, Restarted: earlier[unit]}, func(note string) {
		o.Say(s.Host, strings.TrimPrefix(note, s.Node.Name+": "))
	})
}

func (o *Operator) sample(ctx context.Context, host, config, unit string) (s rollout.Sample, _ error) {
	script := scripts.Text()
	if config != "" {
		script += "export KELPIE_CONFIG=" + remote.Quote(config) + "\n"
	}
	var out bytes.Buffer
	if err := o.host(host).Run(ctx, script+remote.Quote(scripts.Sample, unit), &out, nil); err != nil {
		return s, err
	}
	counts, nodes, _ := strings.Cut(out.String(), "\n")
	var now int64
	if n, _ := fmt.Sscan(counts, &now, &s.Crashes); n == 0 { // without systemd there are no crashes to count
		return s, fmt.Errorf("%q is no time", counts)
	}
	s.Now = time.Unix(now, 0)
	_ = json.Unmarshal([]byte(nodes), &s.Nodes) // no list is a finding too
	return s, nil
}
