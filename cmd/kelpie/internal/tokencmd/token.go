// Package tokencmd implements "kelpie token", which makes, lists and revokes the tokens of the HTTP API.
//
// Tokens are kept in a file on each host, and not in Redis. In Redis, the program of a job could add tokens, and
// restoring a backup would bring revoked tokens back. So each subcommand must reach all hosts by SSH, and cope with
// hosts that do not answer. This file has that shared part: it goes on with the hosts that work, and collects the
// errors of the others for the end.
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

// reached holds the hosts on which every step has succeeded so far. With --file, the file counts as the only host,
// and operator is nil.
type reached struct {
	operator *hosts.Operator
	hosts    plan.Hosts
	failures error // the errors of the hosts that have dropped out
}

// reach reads the tokens of the hosts, or of the file. It fails if no host answers. Otherwise it keeps the errors
// of single hosts in the field failures. The caller must call the result's method close.
func (p *place) reach(cmd *cobra.Command) (*reached, error) {
	return p.reachInGroups(cmd, func(*reached) error { return nil })
}

// lateAfter is how long a group of hosts that have answered waits for one more.
const lateAfter = 2 * time.Second

// reachInGroups is like reach, and calls the function "do" for each group of hosts that answer at about the same
// time. So a frozen host does not hold up the work on the others.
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

// collect adds the hosts that answer to r, until lateAfter passes without a further host. It reports whether more
// answers may come.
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

// warnOfOtherNodes warns of live nodes that run outside of the named hosts, whose token files the command has not
// changed.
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

// change runs a shell function on all hosts. A host on which it fails drops out, and the others go on.
func (r *reached) change(ctx context.Context, call ...string) {
	r.keep(func(h plan.Host) error { return hosts.Explain(h.Name, r.operator.Call(ctx, h.Name, nil, call...)) })
}

// keep calls the function "try" for all hosts concurrently, and keeps only the hosts for which it succeeds.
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

// failed returns the errors of the hosts that have dropped out, with a hint, or nil if there are none.
func (r *reached) failed(hint string) error {
	if r.failures == nil {
		return nil
	}
	return cli.WithHint(hint, r.failures)
}
