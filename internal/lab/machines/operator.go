package machines

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// Some faults cannot heal by themselves. "kelpie machines" then reports a trouble, and advises a command. A chaos
// run plays the operator with the methods here: it reads that status, runs the advised command, and checks that a
// master serves again. So the run tests the advice itself.

// Status runs "kelpie machines" on this machine, and returns what it reports about each machine.
func (m *Machine) Status(ctx context.Context) ([]health.Machine, error) {
	out, err := m.run(ctx, m.kelpie, "machines", "--json", "--prefix", m.prefix)
	if err != nil {
		return nil, err
	}
	var status struct {
		Machines []health.Machine `json:"machines"`
	}
	return status.Machines, json.Unmarshal(out, &status)
}

// Follow runs the command that a trouble advises, on the machine that the advice names. It adapts only the paths
// and the call of systemctl, which a simulated machine does not have.
func (t *Three) Follow(ctx context.Context, advice health.Trouble) error {
	i := slices.IndexFunc(t.All, func(m *Machine) bool { return m.Name == advice.On })
	if i < 0 {
		return fmt.Errorf("the advice %q names no machine", advice.Remedy())
	}
	m := t.All[i]
	if advice.Command == "systemctl restart kelpie-redis" {
		m.Signal(UnitRedis, syscall.SIGTERM)
		return nil
	}
	paths := strings.NewReplacer("/usr/share/kelpie/kelpie-redis", `"$0" machines redis`, health.DataDir, `"$MACHINE_ROOT"`+health.DataDir)
	_, err := m.run(ctx, "/bin/sh", "-ec", paths.Replace(advice.Command), m.kelpie)
	return err
}

// Serving returns the machine of the current master if a call to it succeeds and is confirmed by a replica.
// Otherwise it returns nil.
func (t *Three) Serving(ctx context.Context) *Machine {
	if t.rdb.Exists(ctx, "none").Err() != nil {
		return nil
	}
	for _, m := range t.All {
		if sentinel.HandleOf(t.rdb).Master() == m.IP+":6379" {
			return m
		}
	}
	return nil
}
