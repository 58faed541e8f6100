// Package tokencmd has "kelpie token". Tokens stay in files: a job's program could write them into
// Redis, and a restore would bring revoked ones back.
package tokencmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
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

// reach reads the tokens. It fails only if it finds no file at all.
func (p *place) reach(cmd *cobra.Command) (*reached, error) {
	switch usesHosts, err := p.usesHosts(cmd); {
	case err != nil:
		return nil, err
	case !usesHosts && p.file == "":
		return nil, cli.Errorf(cli.ExitUsage, "add --hosts vm1,vm2,vm3, set KELPIE_MACHINES, or add --file /etc/kelpie/tokens", "%s: the hosts are missing", cmd.CommandPath())
	case !usesHosts:
		return p.readFile(cmd)
	}
	o, all, err := p.OpenAny(cmd)
	if err != nil {
		return nil, err
	}
	found, failures := o.LookAtOnce(cmd.Context(), all)
	r := &reached{o, found, errors.Join(failures...)}
	if len(found) == 0 {
		return nil, cli.WithHint("nothing was changed", r.failures)
	}
	if r.failures == nil {
		r.failures = found.CheckNamed()
	}
	return r, nil
}

// warnOfOtherNodes names the nodes of three machines that have missed a change, if Redis answers soon.
func (r *reached) warnOfOtherNodes(ctx context.Context) {
	if r.failures == nil && len(r.hosts[0].Machines) > 0 {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, _ = r.operator.Run(ctx, r.hosts.NameOtherNodes())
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

func (r *reached) keep(try func(plan.Host) error) {
	var kept plan.Hosts
	for _, h := range r.hosts {
		if err := try(h); err != nil {
			r.failures = errors.Join(r.failures, err)
		} else {
			kept = append(kept, h)
		}
	}
	r.hosts = kept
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
