// Package hosts looks at hosts, locks them, and carries out plans. What runs on a host is a function
// of the files in scripts.
package hosts

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

//go:embed scripts/*.sh
var scripts embed.FS

var functions = sync.OnceValue(func() string {
	var all []byte
	names, _ := fs.Glob(scripts, "scripts/*.sh") // they are part of the program
	for _, name := range names {
		text, _ := scripts.ReadFile(name)
		all = append(all, text...)
	}
	return string(all)
})

// Operator reaches hosts by their names. The name "" is this computer.
type Operator struct {
	SSH      []string
	Sudo     bool
	Progress io.Writer

	who   string
	locks map[string]*remote.Session
}

func (o *Operator) host(name string) remote.Host {
	return remote.Host{Name: name, SSH: o.SSH, Sudo: o.Sudo}
}

// Say prints a line of progress.
func (o *Operator) Say(host, what string) {
	fmt.Fprintf(o.Progress, "%-16s %s\n", host, view.Printable(what))
}

// Call runs a function of the scripts. stdout may be nil.
func (o *Operator) Call(ctx context.Context, host string, stdout io.Writer, call ...string) error {
	return o.host(host).Run(ctx, functions()+remote.Quote(call...), stdout, nil)
}

// Dial connects to an address as a host sees it.
func (o *Operator) Dial(host, address string, stderr io.Writer) (net.Conn, error) {
	return o.host(host).Dial(address, stderr)
}

// Explain names the host in the error of its first call.
func Explain(host string, err error) error {
	switch {
	case remote.IsLost(err):
		return fmt.Errorf("%s: cannot log in: %w", host, err)
	case err != nil && host != "":
		return fmt.Errorf("%s: %w", host, err)
	}
	return err
}

// Look fills in the facts of a host.
func (o *Operator) Look(ctx context.Context, h *plan.Host) error {
	var out bytes.Buffer
	err := o.Call(ctx, h.Name, &out, "look")
	if err == nil {
		err = h.ReadFacts(out.String())
	}
	return Explain(h.Name, err)
}

// LookAtOnce is Look for all hosts. It returns those that have answered, and an error for each in the order of all.
func (o *Operator) LookAtOnce(ctx context.Context, all plan.Hosts) (reached plan.Hosts, failures []error) {
	all, failures = slices.Clone(all), make([]error, len(all))
	var looks sync.WaitGroup
	for i := range all {
		looks.Go(func() { failures[i] = o.Look(ctx, &all[i]) })
	}
	looks.Wait()
	for i, h := range all {
		if failures[i] == nil {
			reached = append(reached, h)
		}
	}
	return reached, failures
}

// Lock keeps other operators away from some hosts until Unlock, or until this program ends. It
// takes them in the order of their names, so that one of two operators wins.
func (o *Operator) Lock(ctx context.Context, who string, names []string) error {
	o.who, o.locks = who, map[string]*remote.Session{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if err := o.lock(ctx, name); err != nil {
			return Explain(name, err)
		}
	}
	return nil
}

func (o *Operator) lock(ctx context.Context, name string) error {
	session, err := o.host(name).Open(ctx, functions()+remote.Quote("lock", o.who), func(line string) { o.Say(name, line) })
	if err == nil {
		o.locks[name] = session
	}
	return err
}

// Unlock ends Lock.
func (o *Operator) Unlock() {
	var closing sync.WaitGroup
	for _, session := range o.locks {
		closing.Go(session.Close)
	}
	closing.Wait()
}

// checkLocks fails if another operator may have come in between.
func (o *Operator) checkLocks() error {
	for name, session := range o.locks {
		if session.HasEnded() {
			return fmt.Errorf("the connection to %s was lost", name)
		}
	}
	return nil
}

// Reserve asks a machine about the reserve.
func (o *Operator) Reserve(ctx context.Context, host string) (plan.Reserve, error) {
	var out bytes.Buffer
	if err := o.Call(ctx, host, &out, "reserve"); err != nil {
		return plan.Reserve{}, err
	}
	return parseReserve(out.Bytes()), nil
}

// parseReserve reads the JSON of "kelpie machines", or that of "kelpie top" if the former has failed.
func parseReserve(output []byte) plan.Reserve {
	type reserve struct {
		MayFail  *bool `json:"may_fail"` // nil from release 1.7
		Whole    bool
		Lacks    []string
		Machines []health.Machine
	}
	var status struct {
		reserve
		Reserve *reserve
	}
	if json.Unmarshal(output[max(bytes.IndexByte(output, '{'), 0):], &status) != nil {
		return plan.Reserve{Lacks: []string{`"kelpie machines" there gives no answer`}}
	}
	if status.Reserve != nil {
		status.reserve = *status.Reserve
	}
	r := plan.Reserve{IsWhole: status.Whole, Lacks: status.Lacks}
	working := 0
	for _, m := range status.Machines {
		if m.Node == "running" {
			working++
		}
		if slices.ContainsFunc(m.Troubles, func(t health.Trouble) bool { return t.Level == health.Blocks }) {
			r.Blocked = append(r.Blocked, m.Address)
		}
	}
	r.MayFail = *cmp.Or(status.MayFail, new(status.Whole && working >= 2))
	return r
}

// ParseHosts is ParseAny for the hosts of an installation.
func ParseHosts(targets []string) (plan.Hosts, error) {
	all, err := ParseAny(targets)
	if err == nil && len(all) < plan.Servers {
		return nil, errors.New("needs three hosts, also to replace or add one")
	}
	return all, err
}

// ParseAny reads a list of HOST or HOST=ADDRESS.
func ParseAny(targets []string) (all plan.Hosts, _ error) {
	for i, target := range targets {
		name, address, hasAddress := strings.Cut(target, "=")
		if ip := net.ParseIP(address); !remote.IsName(name) || hasAddress && (ip == nil || strings.Contains(address, ":")) {
			return nil, fmt.Errorf("%q: must be HOST, or HOST=ADDRESS with an IPv4 address", target)
		}
		all = append(all, plan.Host{Name: name, Chosen: address, IsServer: i < plan.Servers})
	}
	return all, nil
}
