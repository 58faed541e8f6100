// Package hosts does the work of "kelpie machines" that needs SSH. A command that changes the hosts first locks
// them, so that no second operator interferes. It reads their facts, such as what is installed and what runs, and
// later runs the steps that package plan has derived from those facts. What runs on a host is usually a shell
// function of package scripts.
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

// Operator reaches hosts by their names, on behalf of the person who runs a command. The name "" means this
// computer. Call Close when the command ends.
type Operator struct {
	SSH      *remote.SSH
	Sudo     bool
	Progress io.Writer

	who   string                     // who holds the locks, as other operators are told
	locks map[string]*remote.Session // by host; a lock is held as long as its session lives
}

func (o *Operator) host(name string) remote.Host {
	return remote.Host{Name: name, SSH: o.SSH, Sudo: o.Sudo}
}

// Say prints a line of progress.
func (o *Operator) Say(host, what string) {
	fmt.Fprintf(o.Progress, "%-16s %s\n", host, view.Printable(what))
}

// Call runs a function of package scripts, or any other command, on a host. call is its name and its arguments.
// stdout may be nil.
func (o *Operator) Call(ctx context.Context, host string, stdout io.Writer, call ...string) error {
	return o.host(host).Run(ctx, scripts.Text()+remote.Quote(call...), stdout, nil)
}

// Dial opens a TCP connection from a host to an address, through an SSH tunnel.
func (o *Operator) Dial(host, address string, stderr io.Writer) (net.Conn, error) {
	return o.host(host).Dial(address, stderr)
}

// Explain adds the name of the host to an error, and advice if the login or sudo has failed. It is meant for the
// first call to a host, where such failures show.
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

// IsRefused reports whether a host answered, but refused the login. It looks at the message, because ssh exits with
// the same code for all its own failures.
func IsRefused(err error) bool {
	return remote.IsLost(err) && strings.Contains(err.Error(), "Permission denied")
}

// Look reads the facts of a host into h: what is installed there, what runs, and which commands are unfinished.
func (o *Operator) Look(ctx context.Context, h *plan.Host) error {
	var out bytes.Buffer
	err := o.Call(ctx, h.Name, &out, scripts.Look)
	if err == nil {
		err = h.ReadFacts(out.String())
	}
	return Explain(h.Name, err)
}

// Answer is a host with its facts, or with the error that kept them from being read.
type Answer struct {
	plan.Host
	Err error
}

// LookAtEach runs Look for all hosts concurrently. The channel delivers each answer as it arrives, and is closed
// after the last.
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

// LookAtOnce runs Look for all hosts concurrently, and waits for all answers. It returns the hosts that have
// answered. failures[i] is the error of all[i], or nil.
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

// Lock keeps the commands of other operators away from the named hosts, until Close is called or this program ends.
// It locks the hosts in the order of their names, so that if two operators start together, one of them gets all the
// locks.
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

// Close releases the locks, and closes the SSH connections.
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

// checkLocks fails if a lock was lost with its connection, because another operator may have changed that host
// since.
func (o *Operator) checkLocks() error {
	for name, session := range o.locks {
		if session.HasEnded() {
			return fmt.Errorf("the connection to %s was lost", name)
		}
	}
	return nil
}

// Reserve asks a machine whether the reserve is whole, which means that the replicas and Sentinels are ready for a
// failover.
func (o *Operator) Reserve(ctx context.Context, host string) (plan.Reserve, error) {
	var out bytes.Buffer
	if err := o.Call(ctx, host, &out, scripts.Reserve); err != nil {
		return plan.Reserve{}, err
	}
	return parseReserve(out.Bytes()), nil
}

// parseReserve reads the JSON of "kelpie machines". If that command failed, the script has run "kelpie top"
// instead, whose JSON has most of the same fields under "reserve".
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

// ParseHosts is like ParseAny, but requires at least the three machines of an installation.
func ParseHosts(targets []string) (plan.Hosts, error) {
	all, err := ParseAny(targets)
	if err == nil && len(all) < plan.Servers {
		return nil, errors.New("needs three hosts, also to replace or add one")
	}
	return all, err
}

// ParseAny reads a list whose items are HOST or HOST=ADDRESS. The first three items are the machines that run
// Redis.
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
