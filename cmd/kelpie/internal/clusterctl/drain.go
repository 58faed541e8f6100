package clusterctl

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Before an operator restarts a node, "kelpie nodes drain" tells the node to take no new jobs, so that the restart
// interrupts nothing. "kelpie nodes resume" undoes that. Neither command talks to the node itself: the request is
// stored in Redis, and the node learns of it with its next heartbeat.
//
// With --wait, the command then polls the list of nodes until the last running job has ended. It gives up early if
// a node was restarted or resumed in the meantime, because that node takes jobs again. drainlimit.go decides how
// long the wait may take.

// nodeFlags are the flags of "kelpie nodes drain" and "resume".
type nodeFlags struct {
	connect.Connection
	json    bool
	wait    bool
	timeout time.Duration
	auto    bool // --timeout auto: wait as long as the running jobs may take
}

func newNodesDrain() *cobra.Command {
	f := &nodeFlags{timeout: defaultDrainWait}
	cmd := &cobra.Command{
		Use:   "drain NODE...",
		Short: "Let nodes finish their jobs and take no new ones, such as before a restart",
		Long: `Tell nodes to take no new jobs, from any machine that reaches Redis. A node learns it with
its next heartbeat. Its running jobs continue, however long they take. A job that saves its
progress moves to another node at its next save. The node does everything else as before,
until it is restarted or "kelpie nodes resume" is called. After a restart it takes jobs again.

With --wait the command returns when the last of their jobs has ended, apart from those of
"kelpie cron", which a restart does not interrupt. It shows these jobs
on stderr once a minute. On time-out the exit code is 1, and stderr names the jobs that still
run. The nodes stay drained then, and also after Ctrl-C. With --timeout auto it waits as long
as the jobs may take: until a minute after the last of their timeouts, and for at least
2 minutes. Draining a drained node is not an error. All sessions of a name are drained.

The JSON is an array like that of "kelpie nodes".`,
		Example: `  kelpie nodes drain vm1 --wait --timeout auto && ssh vm1 systemctl restart kelpie
  kelpie nodes drain vm1 vm2
  kelpie nodes resume vm1 vm2`,
		Args: cli.NamesNeeded("node"),
		RunE: f.Run(connect.Write, f.check, f.drain),
	}
	f.AddFlags(cmd)
	cmd.Flags().BoolVar(&f.wait, "wait", false, "return when the last of their jobs has ended")
	cmd.Flags().Var(cli.ValueFlag(&f.timeout, "DURATION", "2m", f.parseTimeout), "timeout", "time limit for --wait; auto is as long as the jobs may take")
	cli.CommandLineOnly(cmd, "wait", "timeout")
	cli.JSONFlag(cmd, &f.json, "a JSON array")
	return cmd
}

func newNodesResume() *cobra.Command {
	f := &nodeFlags{}
	cmd := &cobra.Command{
		Use:   "resume NODE...",
		Short: "Let drained nodes take jobs again",
		Long: `Let drained nodes take jobs again, from their next heartbeat on. Resuming a node that is
not drained is not an error. It does not keep a node running that is about to stop.

The JSON is an array like that of "kelpie nodes".`,
		Example: `  kelpie nodes resume vm1
  kelpie nodes vm1 --wait-for 1                    # until it does`,
		Args: cli.NamesNeeded("node"),
		RunE: f.Run(connect.Write, f.check, f.resume),
	}
	f.AddFlags(cmd)
	cli.JSONFlag(cmd, &f.json, "a JSON array")
	return cmd
}

func (f *nodeFlags) check(cmd *cobra.Command, names []string) error {
	if !f.wait && cmd.Flags().Changed("timeout") {
		return cli.Usagef("--timeout: requires --wait")
	}
	return cli.CheckNames("node", names)
}

// change calls "do" with all sessions of the named nodes, and returns these sessions.
func (f *nodeFlags) change(cmd *cobra.Command, c *queue.Client, names []string, do func(context.Context, []nodestore.NodeInfo) error) ([]nodestore.NodeInfo, error) {
	infos, err := findNodes(cmd, &f.Connection, c, names)
	if err != nil {
		return nil, err
	}
	return infos, f.Explain(do(cmd.Context(), infos))
}

func (f *nodeFlags) resume(cmd *cobra.Command, c *queue.Client, names []string) error {
	infos, err := f.change(cmd, c, names, connect.Operator(cmd, c).ResumeNodes)
	if err != nil {
		return err
	}
	for _, n := range infos {
		f.say(cmd, "node %s is told to take jobs again", n.Name)
	}
	return f.printJSON(cmd, c, names)
}

func (f *nodeFlags) drain(cmd *cobra.Command, c *queue.Client, names []string) error {
	infos, err := f.change(cmd, c, names, connect.Operator(cmd, c).DrainNodes)
	if err != nil {
		return err
	}
	if err := f.warnOfUnserved(cmd, c, names); err != nil {
		return err
	}
	if !f.wait {
		for _, n := range infos {
			f.say(cmd, "node %s is told to drain, with %s left", n.Name, cli.CountJobs(int64(n.Active), ""))
		}
		return f.printJSON(cmd, c, names)
	}
	w := newDrainWait(cmd, infos)
	err = f.await(cmd, c, w)
	w.bar.Clear()
	if err != nil {
		return w.stopped(cmd.Context(), c, err)
	}
	for _, name := range w.names {
		if w.present[name] {
			f.say(cmd, "node %s is drained: none of its jobs is left", name)
		} else {
			f.say(cmd, "node %s has ended meanwhile", name)
		}
	}
	return f.printJSON(cmd, c, names)
}

// say prints a line to stderr, unless --json is given.
func (f *nodeFlags) say(cmd *cobra.Command, format string, args ...any) {
	if !f.json {
		fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...)
	}
}

// printJSON prints each named node that is still listed in Redis, if --json is given.
func (f *nodeFlags) printJSON(cmd *cobra.Command, c *queue.Client, names []string) error {
	if !f.json {
		return nil
	}
	infos, err := nodestore.Of(c).Nodes(cmd.Context())
	if err != nil {
		return f.Explain(err)
	}
	out := cli.NewOutput(cmd, true)
	out.Strict = true
	l := out.Listing()
	for _, n := range infos {
		if slices.Contains(names, n.Name) {
			_ = l.Add(view.NodeOf(n)) // End returns the error
		}
	}
	return l.End(cmd.ErrOrStderr(), "")
}

// warnOfUnserved prints a warning for each queue that is served only by draining nodes, because its jobs will wait.
func (f *nodeFlags) warnOfUnserved(cmd *cobra.Command, c *queue.Client, drained []string) error {
	infos, err := nodestore.Of(c).Nodes(cmd.Context())
	if err != nil {
		return f.Explain(err)
	}
	served := map[string]bool{}
	for _, n := range infos {
		for q := range n.Queues {
			served[q] = served[q] || !n.Draining && !slices.Contains(drained, n.Name)
		}
	}
	for _, q := range slices.Sorted(maps.Keys(served)) {
		if !served[q] {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: no other node serves queue %s: its jobs wait\n", q)
		}
	}
	return nil
}

// drainWait waits for the last job of nodes that were told to drain.
type drainWait struct {
	acks    map[string]*drainAck // by session
	names   []string
	total   int64 // the number of running jobs when the wait began
	bar     cli.ProgressBar
	present map[string]bool // by name, the nodes that the last poll found
	until   time.Time       // when all listed jobs must have ended, by this machine's clock
}

// drainAck counts the heartbeats of a session since it was told to drain.
type drainAck struct {
	last  time.Time
	beats int
}

// ackTimeoutBeats is more heartbeats than a node needs to acknowledge the drain request. If a node still does not
// drain after that many, somebody has probably resumed it.
const ackTimeoutBeats = 6

func newDrainWait(cmd *cobra.Command, infos []nodestore.NodeInfo) *drainWait {
	w := &drainWait{acks: map[string]*drainAck{}}
	for _, n := range infos {
		w.acks[n.Session] = &drainAck{last: n.Heartbeat}
		w.names = append(w.names, n.Name)
		w.total += int64(n.Active)
	}
	w.names = slices.Compact(w.names) // the client returns the nodes sorted by name
	w.bar = cli.NewCountBar(cmd, "drain", w.total)
	return w
}

// missing describes what the command still waits for, such as "3 jobs on vm1". It returns "" when each session of
// the drained nodes has either ended, or is draining and runs no job.
//
// A node can appear with a session that did not exist when the wait began. If that session is draining, the node
// has only lost its old session, and the wait continues. Otherwise the node was restarted and takes jobs again, so
// missing returns an error.
func (w *drainWait) missing(infos []nodestore.NodeInfo) (string, error) {
	var busy []string
	left := int64(0)
	w.present = map[string]bool{}
	for _, n := range infos {
		ack := w.acks[n.Session]
		w.present[n.Name] = true
		switch {
		case !slices.Contains(w.names, n.Name), n.Draining && n.Active == 0:
			continue
		case !n.Draining && ack == nil:
			return "", cli.Errorf(cli.ExitFailed, "drain it once more", "node %s was restarted meanwhile, and takes jobs", n.Name)
		case n.Draining:
			busy = append(busy, fmt.Sprintf("%s on %s", cli.CountJobs(int64(n.Active), ""), n.Name))
		case ack.count(n) < ackTimeoutBeats:
			busy = append(busy, n.Name+" has not acknowledged the drain request")
		default:
			return "", cli.Errorf(cli.ExitFailed, "drain it once more", "node %s does not drain: somebody may have resumed it", n.Name)
		}
		left += int64(n.Active)
	}
	w.bar.Set(max(w.total-left, 0))
	return strings.Join(busy, ", "), nil
}

// count notes the latest heartbeat of the node, and returns how many heartbeats were seen since the drain request.
func (a *drainAck) count(n nodestore.NodeInfo) int {
	if !n.Heartbeat.Equal(a.last) {
		a.last = n.Heartbeat
		a.beats++
	}
	return a.beats
}

// stopped adds the jobs that are still running to the error that ended the wait.
func (w *drainWait) stopped(ctx context.Context, c *queue.Client, err error) error {
	if cli.HintOf(err) != "" {
		return err
	}
	if ctx.Err() == nil {
		list := cli.Map(w.running(ctx, c), func(r queue.Record) string { return r.ID + " (" + r.Kind + ")" })
		if len(list) > jobsShown {
			err = fmt.Errorf("%w: %s and %d more", err, strings.Join(list[:jobsShown], ", "), len(list)-jobsShown)
		} else if len(list) > 0 {
			err = fmt.Errorf("%w: %s", err, strings.Join(list, ", "))
		}
	}
	return cli.WithHint(fmt.Sprintf("they take no new jobs; %q changes that", "kelpie nodes resume "+strings.Join(w.names, " ")), err)
}
