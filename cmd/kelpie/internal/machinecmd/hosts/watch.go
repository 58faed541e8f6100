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

// A new release or new settings can make a node crash, or fail its jobs. So after a node was restarted, a command
// watches it for a while before it goes on to the next host. The code here fetches the data for that from the host:
// its time, how often systemd has restarted the unit, and the list of nodes. Package rollout judges these samples.

// BadRelease is the error that stops a rollout because a restarted node crashes or fails its jobs.
type BadRelease struct{ Fault string }

func (b BadRelease) Error() string { return b.Fault }

// Watch takes a sample on a host each second, until rollout.Judge finds a fault or ends the watch. config is the
// settings file from which the host takes the address of Redis, or "" for the default. If the last entry of
// w.Restarted has no time, it gets the time of the first sample.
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

// watchNode watches the node of a step. It also judges the nodes with the same unit name that this command has
// restarted on earlier hosts, and adds the node to them.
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
	// The number of crashes is missing on a host without systemd.
	if n, _ := fmt.Sscan(counts, &now, &s.Crashes); n == 0 {
		return s, fmt.Errorf("%q is no time", counts)
	}
	s.Now = time.Unix(now, 0)
	// If the list is missing, s.Nodes stays nil, and the judge deals with that.
	_ = json.Unmarshal([]byte(nodes), &s.Nodes)
	return s, nil
}
