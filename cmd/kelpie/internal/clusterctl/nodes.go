package clusterctl

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie nodes" shows an operator which nodes and pull workers are alive, and which nodes were lost within the
// last day. The command asks no node. It reads what the nodes write to Redis with their heartbeats.
//
// A deployment script uses --wait-for to block until enough nodes take jobs, for example before it restarts the
// next node. The polling loop behind that flag, waitForNodes, also serves "kelpie nodes drain --wait".

var nodeColumns = []string{"NODE", "SESSION", "VERSION", "QUEUES", "ACTIVE", "ROLE", "HEARTBEAT", "SEES"}

func nodeRow(n nodestore.NodeInfo) []string {
	var role, queues []string
	if n.Sweeper {
		role = append(role, "sweeper")
	}
	if n.Draining {
		role = append(role, "draining")
	}
	role = append(role, view.NodeTroubles(n)...)
	for _, name := range view.QueuesOf(n) { // in the form of --queues: a=3,b
		if w := n.Queues[name]; w > 1 {
			name += "=" + strconv.Itoa(w)
		}
		queues = append(queues, name)
	}
	members := cli.Plural(n.KnownMembers(), "member", "members")
	active := fmt.Sprintf("%d/%d", max(n.Active-n.Leased, 0), n.Workers)
	if n.Leased > 0 {
		active += fmt.Sprintf(", %d leased", n.Leased)
	}
	return []string{
		n.Name, n.Session, shortVersion(n.Version), strings.Join(queues, ","), active,
		strings.Join(role, ", "), cli.FormatDuration(n.HeartbeatAge) + " ago", members,
	}
}

// untagged matches the version of a build between two releases, which Go calls a pseudo-version.
var untagged = regexp.MustCompile(`^(v[\d.]+)-.*\d{14}-([0-9a-f]{12})`)

// shortVersion shortens a pseudo-version to its release number and 7 digits of its commit, so that it fits into the
// table. It returns any other version unchanged.
func shortVersion(v string) string {
	m := untagged.FindStringSubmatch(v)
	if m == nil {
		return v
	}
	return m[1] + "-" + m[2][:7]
}

// NewNodes returns "kelpie nodes".
func NewNodes() *cobra.Command {
	var s connect.Connection
	var w nodeWait
	var asJSON, lost bool
	cmd := &cobra.Command{
		Use:   "nodes [NODE...]",
		Short: "List live nodes and pull workers, wait for nodes, drain nodes",
		Long: `List all nodes of the namespace, or only some. A node that was killed stays in the list
until the others have declared it dead, after about 2 seconds; its heartbeat is old then. A
last line on stderr names the nodes that were declared dead within the last day and have
not come back. --lost puts them into the list.

A second table has the live pull workers of these nodes, such as those of Python and
TypeScript. BUSY has only their jobs if they do not say how many slots they have. The QUEUES of a
node include those that pull workers ask it for.

--wait-for N waits until N nodes take jobs, including the nodes that you name, and one
of them is the sweeper. A node counts only after a new heartbeat, and not while it drains.
On time-out the exit code is 1, and stderr says what is missing.

The JSON is an array of {name, session, version, queues (names), kinds (that it has
handlers for), active, workers, draining, sweeper, epoch (of its term, 0 if it is not
the sweeper), heartbeat_age_ms, gossip (members that it knows, itself included, 50 at
most), lost (true only with --lost)}. leased is the part of active that pull workers run,
if there is any, and pulled_queues has their queues. pull_workers has each worker at the node that
it has called last: {name, host, queues, kinds, more_kinds, busy, slots, last_call_age_ms}.
breakers is there if the node or one of its pull workers has failed many jobs
of a kind in a row: {kind, queue, error, since, failed_at, crashed, open, completed_elsewhere, worker}.
long_jobs is there if jobs seem to hang: {kind, queue, jobs, since, holds_limit, holds_groups, worker}.
never_completed is there if a kind has just failed and has not completed since the node or worker
started, unless it fails everywhere: {kind, queue, others_do_better, worker}.

ROLE says "failing KIND" if others complete that kind, "pausing KIND" if that is not known, and
"long KIND" if its jobs run far longer than elsewhere. A pull worker follows in brackets.

To list a node that has the name of a command write "kelpie nodes -- drain".`,
		Example: `  kelpie nodes
  kelpie nodes --wait-for 3
  kelpie nodes vm1 --wait-for 3 --timeout 2m       # three, and vm1 is one of them
  kelpie nodes drain vm1 --wait
  kelpie nodes --json | jq -r '.[] | select(.sweeper).name'
  kelpie nodes --json | jq -r '.[].pull_workers[]?.name'
  kelpie nodes --json | jq -r '.[] | select(.kinds | index("webhook")).name'`,
		Args: cobra.ArbitraryArgs,
		RunE: s.Run(connect.Read, w.check, func(cmd *cobra.Command, c *queue.Client, args []string) error {
			return listNodes(cmd, &s, c, &w, args, lost, cli.NewOutput(cmd, asJSON))
		}),
	}
	s.AddFlags(cmd)
	cmd.Flags().Var(cli.IntFlag(&w.want, cli.Between(1, 10_000)), "wait-for", "first wait until N nodes take jobs, including the named ones, and one is the sweeper")
	cmd.Flags().Var(cli.PositiveFlag(&w.timeout, "60s"), "timeout", "time limit for --wait-for")
	cmd.Flags().BoolVar(&lost, "lost", false, "also list the nodes that were lost within the last day")
	cli.CommandLineOnly(cmd, "wait-for", "timeout", "lost")
	cli.JSONFlag(cmd, &asJSON, "a JSON array")
	cmd.AddCommand(newNodesDrain(), newNodesResume())
	return cmd
}

func listNodes(cmd *cobra.Command, s *connect.Connection, c *queue.Client, w *nodeWait, names []string, withLost bool, out *cli.Output) error {
	if w.want != nil {
		if err := waitForNodes(cmd.Context(), s, c, w.timeout, w.missing(names), nil); err != nil {
			return err
		}
	}
	lost, err := nodestore.Of(c).LostNodes(cmd.Context())
	if err != nil {
		return s.Explain(err)
	}
	lost = slices.DeleteFunc(lost, func(n nodestore.LostNode) bool { return len(names) > 0 && !slices.Contains(names, n.Name) })
	live := names
	if withLost {
		live = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return indexOfLost(lost, name) >= 0 })
	}
	var infos []nodestore.NodeInfo
	if len(names) == 0 || len(live) > 0 {
		if infos, err = findNodes(cmd, s, c, live); err != nil {
			return err
		}
	}
	l := out.Listing(nodeColumns...)
	workers := view.PullWorkers(infos)
	for i, v := range view.WithWorkers(cli.Map(infos, view.NodeOf), workers) {
		_ = l.Add(v, nodeRow(infos[i])...) // End returns the error
	}
	var lostTexts []string
	for _, n := range lost {
		lostTexts = append(lostTexts, fmt.Sprintf("%s (last heartbeat %s, %s ago)", n.Name, n.Heartbeat.Format(time.RFC3339), cli.FormatDuration(n.HeartbeatAge)))
		if withLost {
			gone := nodestore.NodeInfo{Name: n.Name, Session: n.Session, HeartbeatAge: n.HeartbeatAge}
			v, row := view.NodeOf(gone), nodeRow(gone)
			v.Lost, row[slices.Index(nodeColumns, "ROLE")] = true, "lost"
			_ = l.Add(v, row...)
		}
	}
	err = cmp.Or(l.End(cmd.ErrOrStderr(), "no nodes ("+store.Of(c).Namespace()+`): "kelpie node" starts one`), printWorkers(out, workers))
	if len(lost) > 0 && !withLost && !out.JSON {
		fmt.Fprintln(cmd.ErrOrStderr(), "lost within the last day: "+cli.FirstOf(lostTexts))
	}
	return err
}

func indexOfLost(lost []nodestore.LostNode, name string) int {
	return slices.IndexFunc(lost, func(n nodestore.LostNode) bool { return n.Name == name })
}

// findNodes returns all sessions of the named nodes, or of all nodes if names is empty. An unknown name is an
// error.
func findNodes(cmd *cobra.Command, s *connect.Connection, c *queue.Client, names []string) ([]nodestore.NodeInfo, error) {
	infos, err := nodestore.Of(c).Nodes(cmd.Context())
	if err != nil {
		return nil, s.Explain(err)
	}
	for _, name := range names {
		if slices.ContainsFunc(infos, func(n nodestore.NodeInfo) bool { return n.Name == name }) {
			continue
		}
		unknown := cli.NotFoundf(`"kelpie nodes" lists them`, "no such node: %s", name)
		lost, _ := nodestore.Of(c).LostNodes(cmd.Context())
		if i := indexOfLost(lost, name); i >= 0 {
			unknown = cli.NotFoundf(`"kelpie nodes --lost" lists it`, "node %s is lost: its last heartbeat was %s ago", name, cli.FormatDuration(lost[i].HeartbeatAge))
		}
		return nil, suggestCommand(cmd, name, unknown)
	}
	return slices.DeleteFunc(infos, func(n nodestore.NodeInfo) bool { return len(names) > 0 && !slices.Contains(names, n.Name) }), nil
}

// nodeWait holds the flags --wait-for and --timeout of "kelpie nodes".
type nodeWait struct {
	want    *int // how many nodes must take jobs; nil without --wait-for
	timeout time.Duration
}

func (w *nodeWait) check(cmd *cobra.Command, names []string) error {
	if w.want == nil && cmd.Flags().Changed("timeout") {
		return cli.Usagef("--timeout: requires --wait-for")
	}
	return cli.CheckNames("node", names)
}

// missing returns a check that says which nodes do not take jobs yet.
func (w *nodeWait) missing(names []string) nodeCheck {
	seen := liveness{}
	return func(infos []nodestore.NodeInfo) (string, error) {
		var working []string
		sweeper := false
		for _, n := range infos {
			if !seen.alive(n) {
				continue
			}
			sweeper = sweeper || n.Sweeper
			// If Workers and MinorFormat are both 0, the node has not described itself yet.
			isDescribed := n.Workers > 0 || n.MinorFormat > 0
			if !n.Draining && isDescribed {
				working = append(working, n.Name)
			}
		}
		absent := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(working, name) })
		switch {
		case len(absent) > 0:
			return "not taking jobs: " + strings.Join(absent, ", "), nil
		case len(working) < *w.want:
			return fmt.Sprintf("%d of %d nodes take jobs: %s", len(working), *w.want, cmp.Or(strings.Join(working, ", "), "none")), nil
		case !sweeper:
			return `no node is the sweeper: "kelpie sweeper" says why`, nil
		}
		return "", nil
	}
}

// liveness remembers the first heartbeat that the command saw of each session. A node counts as alive only after it
// has sent another heartbeat, because the heartbeat of a node that was just killed also looks fresh.
type liveness map[string]time.Time

func (l liveness) alive(n nodestore.NodeInfo) bool {
	first, known := l[n.Session]
	if !known {
		l[n.Session] = n.Heartbeat
	}
	return known && !n.Heartbeat.Equal(first)
}

// nodeCheck describes the condition that is still unmet, or returns "" when the wait is
// over. An error means that the condition can no longer be met.
type nodeCheck func([]nodestore.NodeInfo) (missing string, err error)

// waitForNodes reads the nodes every 100 ms until check reports that nothing is missing. It keeps trying while
// Redis fails. When the timeout has passed, it calls the function "more", unless that is nil, and extends the wait
// by the duration that it returns.
func waitForNodes(ctx context.Context, s *connect.Connection, c *queue.Client, timeout time.Duration, check nodeCheck, more func() time.Duration) error {
	deadline := time.After(timeout)
	tick := time.Tick(100 * time.Millisecond)
	for {
		infos, err := nodestore.Of(c).Nodes(ctx)
		missing := ""
		if err == nil {
			var useless error
			if missing, useless = check(infos); missing == "" || useless != nil {
				return useless
			}
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-deadline:
			if more != nil {
				if d := more(); d > 0 {
					deadline, timeout = time.After(d), timeout+d
					continue
				}
			}
			if err != nil {
				return s.Explain(err)
			}
			return cli.Failedf("after %s: %s", cli.FormatDuration(timeout), missing)
		}
	}
}
