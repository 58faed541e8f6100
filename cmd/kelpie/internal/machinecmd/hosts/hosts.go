// Package hosts looks at hosts, locks them, and carries out plans. What runs on a host is a function
// of package scripts.
package hosts

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Operator reaches hosts by their names. The name "" is this computer. Its user calls Close.
type Operator struct {
	SSH      *remote.SSH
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
	return o.host(host).Run(ctx, scripts.Text()+remote.Quote(call...), stdout, nil)
}

// Dial connects to an address as a host sees it.
func (o *Operator) Dial(host, address string, stderr io.Writer) (net.Conn, error) {
	return o.host(host).Dial(address, stderr)
}

// Explain names the host in the error of its first call.
func Explain(host string, err error) error {
	switch {
	case IsRefused(err):
		return fmt.Errorf("%s: cannot log in: %w\nssh chooses the user, by default yours. Name one as in root@vm1, or as in admin@vm1 with --sudo", host, err)
	case err != nil && strings.Contains(err.Error(), "sudo: "):
		return fmt.Errorf("%s: %w\n--sudo needs a sudo that asks for no password: give the user NOPASSWD in /etc/sudoers.d", host, err)
	case remote.IsLost(err):
		return fmt.Errorf("%s: cannot log in: %w", host, err)
	case err != nil && host != "":
		return fmt.Errorf("%s: %w", host, err)
	}
	return err
}

// IsRefused reports a host that answers, but does not let this user in. Only the message of ssh tells that.
func IsRefused(err error) bool {
	return remote.IsLost(err) && strings.Contains(err.Error(), "Permission denied")
}

// Look fills in the facts of a host.
func (o *Operator) Look(ctx context.Context, h *plan.Host) error {
	var out bytes.Buffer
	err := o.Call(ctx, h.Name, &out, scripts.Look)
	if err == nil {
		err = h.ReadFacts(out.String())
	}
	return Explain(h.Name, err)
}

// Answer is a host with its facts, or with the reason why it has none.
type Answer struct {
	plan.Host
	Err error
}

// LookAtEach is Look for all hosts at once. The answers come as they arrive, and then the channel is closed.
func (o *Operator) LookAtEach(ctx context.Context, all plan.Hosts) <-chan Answer {
	answers := make(chan Answer, len(all))
	var looks sync.WaitGroup
	for _, h := range all {
		looks.Go(func() {
			err := o.Look(ctx, &h)
			answers <- Answer{h, err}
		})
	}
	go func() {
		looks.Wait()
		close(answers)
	}()
	return answers
}

// LookAtOnce waits for LookAtEach. It returns the hosts that have answered, and an error for each, in the order of all.
func (o *Operator) LookAtOnce(ctx context.Context, all plan.Hosts) (reached plan.Hosts, failures []error) {
	answers := map[string]Answer{}
	for a := range o.LookAtEach(ctx, all) {
		answers[a.Name] = a
	}
	for _, h := range all {
		failures = append(failures, answers[h.Name].Err)
		if answers[h.Name].Err == nil {
			reached = append(reached, answers[h.Name].Host)
		}
	}
	return reached, failures
}

// Lock keeps other operators away from some hosts until Close, or until this program ends. It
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
	session, err := o.host(name).Open(ctx, scripts.Text()+remote.Quote(scripts.Lock, o.who), func(line string) { o.Say(name, line) })
	if err == nil {
		o.locks[name] = session
	}
	return err
}

// Close ends Lock, and the connections.
func (o *Operator) Close() {
	var closing sync.WaitGroup
	for _, session := range o.locks {
		closing.Go(session.Close)
	}
	closing.Wait()
	if o.SSH != nil {
		o.SSH.Close()
	}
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
	if err := o.Call(ctx, host, &out, scripts.Reserve); err != nil {
		return plan.Reserve{}, err
	}
	return parseReserve(out.Bytes()), nil
}

// parseReserve reads the JSON of "kelpie machines", or that of "kelpie top" if the former has failed.
func parseReserve(output []byte) plan.Reserve {
	type reserve struct {
		MayFail  bool `json:"may_fail"` // "kelpie top" does not say this
		Whole    bool
		Lacks    []string
		Machines []health.Machine
	}
	var status struct {
		reserve
		Reserve *reserve
	}
	if json.Unmarshal(output, &status) != nil {
		return plan.Reserve{Lacks: []string{`"kelpie machines" there gives no answer`}}
	}
	if status.Reserve != nil {
		status.reserve = *status.Reserve
	}
	r := plan.Reserve{IsWhole: status.Whole, MayFail: status.MayFail, Lacks: status.Lacks}
	for _, m := range status.Machines {
		if slices.ContainsFunc(m.Troubles, func(t health.Trouble) bool { return t.Level == health.Blocks }) {
			r.Blocked = append(r.Blocked, m.Address)
		}
	}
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
