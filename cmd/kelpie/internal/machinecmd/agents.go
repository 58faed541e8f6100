package machinecmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/secrets"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The agent ("kelpie cron") runs the crontab entries of a host, and needs the addresses of the nodes and a token
// for that. "kelpie machines apply --cron" sets it up on all hosts. The work has two sides, which are both here:
// startAgents runs on the operator's computer, and the hidden commands "kelpie machines agent ..." run on each
// host, where the steps of a plan call them by SSH.

// startAgents is the second half of "apply --cron". It reads the facts of the hosts again, because the first half
// may just have installed some of them. In a dry run, planned is the output of the first half, to which startAgents
// appends its own steps.
func (f *applyFlags) startAgents(planned string) (string, error) {
	all := slices.Clone(f.all)
	for i, h := range all {
		if !f.DryRun {
			all[i] = plan.Host{Name: h.Name, Chosen: h.Chosen, IsServer: h.IsServer}
			if err := f.operator.Look(f.cmd.Context(), &all[i]); err != nil {
				return "", err
			}
		}
	}
	p, err := plan.StartAgents(all)
	if err != nil {
		return "", err
	}
	text, _, err := f.carryOut(p, nil)
	return strings.TrimSpace(planned + "\n" + text), err
}

// newAgent returns the hidden commands that a host runs for its agent.
func newAgent() *cobra.Command {
	var c connect.Connection
	missing := &cobra.Command{Use: "missing", Short: "Name the lines that no agent has", RunE: c.Run(connect.Read, func(*cobra.Command, []string) error { return nil }, printMissingLines)}
	c.AddFlags(missing)
	return cli.Group(&cobra.Command{Use: "agent", Short: "Look after the agent for crontabs on this host", Hidden: true}, missing, &cobra.Command{
		Use: "start", Short: "Write its variables, and turn it on",
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error { return setAgent(cmd.Context(), true) }),
	}, &cobra.Command{
		Use: "update", Short: "Write its variables, and let it read them if it runs",
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error { return setAgent(cmd.Context(), false) }),
	})
}

// setAgent writes the variables of this host's agent, and waits until the agent reports that it has polled a node
// with them. If starts is false and the agent is not running, it only writes the variables.
func setAgent(ctx context.Context, starts bool) error {
	const pollsWithin = time.Minute // a node reads a new token within seconds
	v, err := secrets.Host("").SetAgent()
	if err != nil {
		return err
	}
	systemctl := func(args ...string) error {
		if said, err := exec.CommandContext(ctx, "systemctl", append(args, unit.Name)...).CombinedOutput(); err != nil {
			return fmt.Errorf("systemctl %s: %w: %s", args[0], err, said)
		}
		return nil
	}
	// The reload can fail because the agent has just exited. That does no harm, since the next agent reads the
	// variables when it starts.
	isActive := systemctl("reload") == nil
	switch {
	case starts:
		err = systemctl("enable", "--now")
	case !isActive:
		return nil
	}
	for end := time.Now().Add(pollsWithin); err == nil; err = hosts.Sleep(ctx, 100*time.Millisecond) {
		status := unit.ReadStatus(unit.StatusFile)
		if status.Variables == v.Digest() && status.Error == "" {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("the agent takes no jobs with the variables in %s: %s", unit.VariablesFile, cmp.Or(status.Error, "it does not run"))
		}
	}
	return err
}

// printMissingLines warns of crontab entries that have a schedule in Redis, but no agent that serves them. That
// happens after a machine was replaced, because crontabs are not copied to the new machine.
func printMissingLines(cmd *cobra.Command, c *queue.Client, _ []string) error {
	all, err := c.Schedules(cmd.Context())
	if err != nil {
		return err
	}
	nodes, err := nodestore.Of(c).Nodes(cmd.Context())
	if err != nil {
		return err
	}
	served, missing := nodestore.ServedBy(nodes), map[string][]string{}
	for _, s := range all {
		if host := cronqueue.Host(s.Job.Queue); host != "" && !served.Kind(s.Job.Queue, s.Job.Kind) {
			missing[host] = append(missing[host], s.Job.Kind)
		}
	}
	for _, host := range slices.Sorted(maps.Keys(missing)) {
		fmt.Fprintf(cmd.OutOrStdout(), `warning: no agent has these lines of %[1]s, so they will be late: %[2]s
  > put their crontabs back into /etc/kelpie-cron, and run "kelpie machines apply --cron"; or give them up: kelpie schedules remove --host %[1]s
`, host, strings.Join(missing[host], ", "))
	}
	return nil
}
