// Package tokencmd has "kelpie token". Tokens stay in files: a job's program could write them into
// Redis, and a restore would bring revoked ones back.
package tokencmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/basics/access"
)

const help = `A node serves the HTTP API to the tokens in its token file (kelpie node --http-tokens). The file
has one line for each token, and the node reads it again when it changes.

These commands change the files of all nodes by ssh. Name the hosts by --hosts or in KELPIE_MACHINES.
With --file they change one file of this computer instead.`

// New returns the command "kelpie token".
func New() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use: "token", Short: "Make, list and revoke tokens for the HTTP API", Long: help,
		Example: `  export KELPIE_MACHINES=vm1,vm2,vm3
  kelpie token new --name shop --role enqueue --queue 'mail,shop-*' --expires 365d
  kelpie token list
  kelpie token revoke shop`,
	}, newNew(), newList(), newRevoke())
}

// place holds the flags that say where the tokens are.
type place struct {
	hosts.Login
	file string
	json bool
}

func (p *place) addFlags(cmd *cobra.Command, fileHelp, jsonHelp string) {
	p.AddFlags(cmd)
	cmd.Flags().Lookup("hosts").Usage = "all `HOSTS` with a node, such as vm1,vm2,vm3 (default: the variable KELPIE_MACHINES)"
	cmd.Flags().StringVar(&p.file, "file", "", fileHelp)
	cli.CommandLineOnly(cmd, "file")
	cli.JSONFlag(cmd, &p.json, jsonHelp)
}

func (p *place) usesHosts(cmd *cobra.Command) (bool, error) {
	named := cmd.Flags().Changed("hosts")
	if named && p.file != "" {
		return false, cli.Usagef("--hosts and --file cannot be used together")
	}
	return named || p.file == "" && len(p.Targets()) > 0, nil
}

// reached are the hosts that have done all so far. A file counts as a host without an operator.
type reached struct {
	operator *hosts.Operator
	hosts    plan.Hosts
	failures error // of the others
}

// reach reads the tokens. It fails only if it finds no file at all. The caller calls close.
func (p *place) reach(cmd *cobra.Command) (*reached, error) {
	return p.reachInGroups(cmd, func(*reached) error { return nil })
}

// lateAfter is how long the hosts that have answered wait for the next one.
const lateAfter = 2 * time.Second

// reachInGroups calls do for the hosts that answer together, so that a frozen one holds up no other.
func (p *place) reachInGroups(cmd *cobra.Command, do func(group *reached) error) (*reached, error) {
	switch usesHosts, err := p.usesHosts(cmd); {
	case err != nil:
		return nil, err
	case !usesHosts && p.file == "":
		return nil, cli.Errorf(cli.ExitUsage, "add --hosts vm1,vm2,vm3, set KELPIE_MACHINES, or add --file /etc/kelpie/tokens", "%s: the hosts are missing", cmd.CommandPath())
	case !usesHosts:
		r, err := p.readFile(cmd)
		if err != nil {
			return nil, err
		}
		return r, do(r)
	}
	o, all, err := p.OpenAny(cmd)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	r, answered := &reached{operator: o}, 0
	for answers, isOpen := o.LookAtEach(ctx, all), true; isOpen && err == nil; {
		group := &reached{operator: o}
		isOpen = group.collect(answers)
		sortLike(all, group.hosts)
		answered += len(group.hosts)
		if len(group.hosts) > 0 {
			err = do(group)
		}
		r.hosts, r.failures = append(r.hosts, group.hosts...), errors.Join(r.failures, group.failures)
	}
	if answered == 0 {
		err = cli.WithHint("nothing was changed", r.failures)
	}
	if err != nil {
		r.close()
		return nil, err
	}
	sortLike(all, r.hosts)
	r.failures = cmp.Or(r.failures, r.hosts.CheckNamed())
	return r, nil
}

// collect takes answers until the next is late. It reports whether more will come.
func (r *reached) collect(answers <-chan hosts.Answer) bool {
	var late <-chan time.Time
	for {
		select {
		case <-late:
			return true
		case a, isOpen := <-answers:
			if !isOpen {
				return false
			}
			r.failures = errors.Join(r.failures, a.Err)
			if a.Err == nil {
				r.hosts, late = append(r.hosts, a.Host), time.After(lateAfter)
			}
		}
	}
}

func sortLike(all, some plan.Hosts) {
	place := func(h plan.Host) int {
		return slices.IndexFunc(all, func(o plan.Host) bool { return o.Name == h.Name })
	}
	slices.SortStableFunc(some, func(a, b plan.Host) int { return place(a) - place(b) })
}

func (r *reached) close() {
	if r.operator != nil {
		r.operator.Close()
	}
}

// warnOfOtherNodes names the nodes of three machines that have missed a change.
func (r *reached) warnOfOtherNodes(cmd *cobra.Command) {
	if warning := r.hosts.LeftAlone(); r.failures == nil && warning != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", cli.OneLine(warning))
	}
}

func (p *place) readFile(cmd *cobra.Command) (*reached, error) {
	text, err := os.ReadFile(p.file)
	if err != nil {
		return nil, cli.WithCode(cli.ExitConfig, fmt.Errorf("token file %s: %w", p.file, cli.FileError(err)))
	}
	h := plan.Host{Name: p.file}
	if h.Tokens, err = access.ParseTokens(text); err != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", cli.OneLine(fmt.Sprintf("token file %s: %v", p.file, err)))
	}
	return &reached{hosts: plan.Hosts{h}}, nil
}

// change goes on after a host has failed.
func (r *reached) change(ctx context.Context, call ...string) {
	r.keep(func(h plan.Host) error { return hosts.Explain(h.Name, r.operator.Call(ctx, h.Name, nil, call...)) })
}

// keep tries all hosts at once, and drops those that fail.
func (r *reached) keep(try func(plan.Host) error) {
	failures := make([]error, len(r.hosts))
	var tries sync.WaitGroup
	for i, h := range r.hosts {
		tries.Go(func() { failures[i] = try(h) })
	}
	tries.Wait()
	var kept plan.Hosts
	for i, h := range r.hosts {
		if failures[i] == nil {
			kept = append(kept, h)
		}
	}
	r.hosts, r.failures = kept, errors.Join(r.failures, errors.Join(failures...))
}

func (r *reached) names() string {
	return strings.Join(cli.Map(r.hosts, func(h plan.Host) string { return h.Name }), ", ")
}

// failed returns the error that names the other hosts, or nil.
func (r *reached) failed(hint string) error {
	if r.failures == nil {
		return nil
	}
	return cli.WithHint(hint, r.failures)
}
