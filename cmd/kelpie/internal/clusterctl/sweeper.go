package clusterctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
)

// lockTTL is the expiry of a node's lock. A key that lasts much longer is not such a lock.
const lockTTL = 3 * time.Second

// sweeperView is the JSON of "kelpie sweeper".
type sweeperView struct {
	Node           string       `json:"node"`
	Session        string       `json:"session"`
	Alive          bool         `json:"alive"`
	Epoch          int64        `json:"epoch"`
	Since          cli.JSONTime `json:"since"`
	HeartbeatAgeMS int64        `json:"heartbeat_age_ms"`
	Lock           lockView     `json:"lock"`
	Trouble        string       `json:"trouble"`
}

type lockView struct {
	Type  string `json:"type"`
	TTLMS int64  `json:"ttl_ms"`
	Value string `json:"value"`
}

// leaderView is the state of the sweeper and its lock.
type leaderView struct {
	found  lock.Found
	epoch  int64
	nodes  []queue.NodeInfo
	holder queue.NodeInfo // of the lock; has only session and name if it is not alive
	alive  bool
}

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

func readLeader(ctx context.Context, s *connect.Connection, c *queue.Client) (r leaderView, err error) {
	if r.found, err = lock.Look(ctx, s.RDB, c.Store().SweeperKey()); err != nil {
		return r, store.WrapError("read the lock", err)
	}
	r.epoch, err = s.RDB.Get(ctx, c.Store().Key("cluster", "epoch")).Int64()
	if err != nil && !errors.Is(err, redis.Nil) {
		return r, store.WrapError("read the epoch", err)
	}
	if r.nodes, err = c.Nodes(ctx); err != nil {
		return r, err
	}
	session, ok := lock.SessionOf(r.found.Value)
	if !ok {
		return r, nil
	}
	r.holder = queue.NodeInfo{Session: session, Name: store.NodeName(session)}
	for _, n := range r.nodes {
		if n.Session == session {
			r.holder, r.alive = n, true
		}
	}
	return r, nil
}

// since is the start of the last term. An epoch is a time in µs.
func (r leaderView) since() time.Time {
	if r.epoch == 0 {
		return time.Time{}
	}
	return time.UnixMicro(r.epoch).UTC()
}

// ttlMS is the expiry of the lock in ms; -1: never.
func (r leaderView) ttlMS() int64 { return max(r.found.TTL.Milliseconds(), -1) }

// trouble says in one sentence why no node is the sweeper, "" if one is.
func (r leaderView) trouble() string {
	switch why := r.found.Blocks(lockTTL); {
	case why != "":
		return "no node can become the sweeper: " + why
	case r.found.Kind == "" && len(r.nodes) == 0:
		return "no node is the sweeper: there are no nodes"
	case r.found.Kind == "":
		return "no node is the sweeper at this moment: the lock is free"
	case !r.alive:
		return "the lock belongs to a node that is not alive; it expires in " + cli.FormatDuration(r.found.TTL)
	}
	return ""
}

func showSweeper(cmd *cobra.Command, s *connect.Connection, c *queue.Client, out *cli.Output) error {
	r, err := readLeader(cmd.Context(), s, c)
	if err != nil {
		return s.Explain(err)
	}
	if out.JSON {
		return out.PrintJSON(sweeperView{
			Node: r.holder.Name, Session: r.holder.Session, Alive: r.alive, Epoch: r.epoch, Since: cli.JSONTime(r.since()),
			HeartbeatAgeMS: r.holder.HeartbeatAge.Milliseconds(),
			Lock:           lockView{r.found.Kind, r.ttlMS(), r.found.Value}, Trouble: r.trouble(),
		})
	}
	r.print(out.W)
	return out.Flush()
}

func (r leaderView) print(w io.Writer) {
	node, beat := r.holder.Name, ""
	if r.alive {
		beat = cli.FormatDuration(r.holder.HeartbeatAge) + " ago"
	} else if node != "" {
		node += " (not alive)"
	}
	epoch := ""
	if r.epoch > 0 {
		epoch = strconv.FormatInt(r.epoch, 10)
	}
	line := func(name, value string) { fmt.Fprintf(w, "%-11s%s\n", name, cli.OneLine(value)) }
	line("sweeper", node)
	line("session", r.holder.Session)
	line("epoch", epoch)
	line("since", cli.JSONTime(r.since()).String())
	line("heartbeat", beat)
	line("lock", r.lockText())
	if t := r.trouble(); t != "" {
		line("trouble", t)
	}
}

func (r leaderView) lockText() string {
	switch {
	case r.found.Kind == "":
		return "free"
	case r.found.TTL < 0:
		return "a " + r.found.Kind + " that never expires"
	}
	return "expires in " + cli.FormatDuration(r.found.TTL) + " unless it is refreshed"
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
	r, err := readLeader(ctx, s, c)
	if err != nil {
		return s.Explain(err)
	}
	what := r.describeLock()
	switch {
	case r.found.Kind == "":
		fmt.Fprintln(cmd.ErrOrStderr(), "there is no lock: nothing to remove")
		return nil
	case r.alive && r.found.Blocks(lockTTL) == "" && !force:
		return cli.Failedf("%s is in order: it was left alone; --force removes it", what)
	case confirm.DryRun:
		fmt.Fprintln(cmd.ErrOrStderr(), "would remove "+what)
		return nil
	}
	if err := confirm.Ask(cmd, "Remove "+what+"?"); err != nil {
		return err
	}
	err = lock.Remove(ctx, s.RDB, c.Store().SweeperKey(), r.found)
	if errors.Is(err, lock.ErrChanged) {
		return cli.WithHint(`"kelpie sweeper" shows it`, cli.Failedf("the lock has changed meanwhile: it was left alone"))
	}
	if err != nil {
		return s.Explain(store.WrapError("remove the lock", err))
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "removed "+what)
	return nil
}

func (r leaderView) describeLock() string {
	switch {
	case r.found.Kind != "string":
		return "a " + r.found.Kind + " in place of the lock"
	case r.alive:
		return "the lock of node " + r.holder.Name
	case r.holder.Session != "":
		return "the lock of session " + cli.OneLine(r.holder.Session) + ", which is not alive"
	}
	return "the value " + strconv.Quote(cli.Clip(r.found.Value)) + " in place of the lock"
}
