package clusterctl

import (
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
)

// The sweeper is the elected leader of the nodes. It promotes due jobs and recovers the jobs of dead nodes, and it
// holds a lock in Redis while it leads. If a foreign key without an expiry sits in place of that lock, no node can
// be elected, and delayed jobs never start.
//
// "kelpie sweeper" shows who holds the lock, or why nobody does. "kelpie sweeper unlock" removes the key, but only
// if it has not changed since the command read it, so that a node that was elected in the meantime keeps its lock.

// NewSweeper returns "kelpie sweeper".
func NewSweeper() *cobra.Command {
	var s connect.Connection
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "sweeper",
		Short: "Show which node is the sweeper, and remove a leftover lock",
		Long: `Show which node is the sweeper. The sweeper holds a lock in Redis. It makes delayed jobs
available when they are due, and recovers the jobs of dead nodes. If it dies another node
takes over within 3 seconds. If there is no sweeper, "trouble" says why.

The JSON is one object: node and session (empty if no node has the lock), alive, epoch (of
the last term), since (its start, by the clock of Redis), heartbeat_age_ms, lock{type ("" if
there is none), ttl_ms (-1: never expires), value}, trouble ("" if all is well).`,
		Example: `  kelpie sweeper
  kelpie sweeper --json | jq -r .node
  kelpie sweeper unlock`,
		Args: cli.KnownCommand,
		RunE: s.Run(connect.Read, nil, func(cmd *cobra.Command, c *queue.Client, _ []string) error {
			return showSweeper(cmd, &s, c, cli.NewOutput(cmd, asJSON))
		}),
	}
	s.AddFlags(cmd)
	cli.JSONFlag(cmd, &asJSON, "a JSON object")
	cmd.AddCommand(newSweeperUnlock())
	return cmd
}

func showSweeper(cmd *cobra.Command, s *connect.Connection, c *queue.Client, out *cli.Output) error {
	r, err := view.ReadLeader(cmd.Context(), c)
	if err != nil {
		return s.Explain(err)
	}
	if out.JSON {
		return out.PrintJSON(view.SweeperOf(r))
	}
	printLeader(out.W, r)
	return out.Flush()
}

func printLeader(w io.Writer, r view.Leader) {
	node, beat := r.Holder.Name, ""
	if r.Alive {
		beat = cli.FormatDuration(r.Holder.HeartbeatAge) + " ago"
	} else if node != "" {
		node += " (not alive)"
	}
	epoch := ""
	if r.Epoch > 0 {
		epoch = strconv.FormatInt(r.Epoch, 10)
	}
	line := func(name, value string) { fmt.Fprintf(w, "%-11s%s\n", name, cli.OneLine(value)) }
	line("sweeper", node)
	line("session", r.Holder.Session)
	line("epoch", epoch)
	line("since", cli.JSONTime(r.Since()).String())
	line("heartbeat", beat)
	line("lock", lockText(r))
	if t := r.Trouble(); t != "" {
		line("trouble", t)
	}
}

func lockText(r view.Leader) string {
	switch {
	case r.Found.Kind == "":
		return "free"
	case r.Found.TTL < 0:
		return "a " + r.Found.Kind + " that never expires"
	}
	return "expires in " + cli.FormatDuration(r.Found.TTL) + " unless it is refreshed"
}

func newSweeperUnlock() *cobra.Command {
	var s connect.Connection
	var confirm cli.Confirmation
	var force bool
	cmd := &cobra.Command{
		Use:   "unlock",
		Short: "Remove a leftover lock, so that a node can become the sweeper",
		Long: `Remove a key that blocks the lock of the sweeper: a value without expiry, a key of another
type, or the lock of a session that is gone. A node takes the lock within a second or two.
If a node takes it while this command runs, it is kept.

The lock of a live node is removed only with --force. That is harmless, since Redis refuses
an older sweeper, but it has no use: when a node dies the others remove its lock.

You are asked to confirm. Without a terminal --yes is needed. Without a lock there is
nothing to do, exit 0.`,
		Example: `  kelpie sweeper unlock --dry-run
  kelpie sweeper unlock --yes`,
		Args: cli.ExactArgs(0, ""),
		RunE: s.Run(connect.Write, confirm.Check, func(cmd *cobra.Command, c *queue.Client, _ []string) error {
			return unlock(cmd, &s, c, &confirm, force)
		}),
	}
	s.AddFlags(cmd)
	confirm.Flags(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "remove the lock even if a live node holds it")
	cli.CommandLineOnly(cmd, "force")
	return cmd
}

func unlock(cmd *cobra.Command, s *connect.Connection, c *queue.Client, confirm *cli.Confirmation, force bool) error {
	ctx := cmd.Context()
	r, err := view.ReadLeader(ctx, c)
	if err != nil {
		return s.Explain(err)
	}
	what := describeLock(r)
	switch {
	case r.Found.Kind == "":
		fmt.Fprintln(cmd.ErrOrStderr(), "there is no lock: nothing to remove")
		return nil
	case r.Alive && r.Found.Blocks(view.LockTTL) == "" && !force:
		return cli.Failedf("%s is in order: it was left alone; --force removes it", what)
	case confirm.DryRun:
		fmt.Fprintln(cmd.ErrOrStderr(), "would remove "+what)
		return nil
	}
	if err := confirm.Ask(cmd, "Remove "+what+"?"); err != nil {
		return err
	}
	err = connect.Operator(cmd, c).UnlockSweeper(ctx, r)
	if errors.Is(err, lock.ErrChanged) {
		return cli.WithHint(`"kelpie sweeper" shows it`, cli.Failedf("the lock has changed meanwhile: it was left alone"))
	}
	if err != nil {
		return s.Explain(store.WrapError("remove the lock", err))
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "removed "+what)
	return nil
}

func describeLock(r view.Leader) string {
	switch {
	case r.Found.Kind != "string":
		return "a " + r.Found.Kind + " in place of the lock"
	case r.Alive:
		return "the lock of node " + r.Holder.Name
	case r.Holder.Session != "":
		return "the lock of session " + cli.OneLine(r.Holder.Session) + ", which is not alive"
	}
	return "the value " + strconv.Quote(cli.Clip(r.Found.Value)) + " in place of the lock"
}
