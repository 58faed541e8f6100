package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// The commands that change stored jobs (cancel, remove, retry, reschedule, edit and the two purges) differ only in
// what they do to a job. This package calls each of them an action. They share the way in which the operator
// selects jobs, confirms, and reads the result, and that shared part is here.
//
// An action takes either ids or a filter. actionFlags.run checks the command line and connects to Redis. It then
// hands the work to actionByID (byid.go) or to bulkAction (byfilter.go).

// actionFlags describes an action, and holds the flags of its command line.
type actionFlags struct {
	connect.Connection
	action  admin.JobAction
	past    string // the action's past participle for messages, such as "removed"
	filter  filter
	confirm cli.Confirmation

	queue   string
	states  []queue.State // the states given with --state
	allowed []queue.State // the states that --state accepts
	file    string
	all     bool
	ids     bool
	json    bool

	checkMore  func() error                            // further checks of the flags; may be nil
	beforehand func(context.Context, *actionRun) error // checks that need Redis; may be nil
	afterwards func(context.Context, *actionRun)       // runs if jobs were changed; may be nil
}

const actionHelp = `Give the ids of the jobs, as arguments or in a --file, one a line. Or select jobs by
--kind, --group, --reason, --error, --cause, --failed, --since, --until, --payload and --meta; a
job must match all that are given. Or give --all. Without --queue all queues are searched.

With a filter or a file the jobs are counted first, and you are asked to confirm. Without
a terminal --yes is needed. --dry-run only counts. The work is done in batches. After
Ctrl-C the current batch is finished, stderr says how many jobs are done, and the same
command continues with the rest. No job is lost or changed twice, even if this command is
killed or runs twice at once. A cancel or a removal takes strict jobs last, from the back
of their groups, so that none starts behind a gap.

A job that moves between waiting, delayed and active meanwhile is changed too. If the
command does not cover its new state, stderr names it as left out. That is no failure.

stdout has the ids that were given as arguments; other ids only with --ids. Jobs that could
not be changed are named on stderr, and the exit code is 1, or 66 if none of the ids is
known.`

const actionJSONHelp = `The JSON is an array of {id, queue} or {id, error} where ids are printed, else one
object: action, done, states (jobs from each state), failed, left (if jobs were named as
left out), complete (false if it was cut short). With --dry-run it is an array of {queue,
state, jobs}, for ids of {id, queue, state}.`

func (a *actionFlags) flags(cmd *cobra.Command) {
	a.AddFlags(cmd)
	cmd.Flags().VarP(cli.NameFlag(&a.queue, "queue", ""), "queue", "q", "only jobs of this queue (default: look in all)")
	a.filter.flags(cmd)
	cmd.Flags().StringVar(&a.file, "file", "", "`PATH` of ids, one a line; - is stdin")
	cmd.Flags().BoolVar(&a.all, "all", false, "every job, of --queue or of all queues")
	cmd.Flags().BoolVar(&a.ids, "ids", false, "print the ids of all jobs that were changed")
	cli.CommandLineOnly(cmd, "file", "all")
	a.confirm.Flags(cmd)
	cli.JSONFlag(cmd, &a.json, "JSON")
}

// stateFlag adds --state to an action that takes jobs from several states.
func (a *actionFlags) stateFlag(cmd *cobra.Command) {
	cmd.Flags().Var(cli.ListFlag(&a.states, "STATES", "", parseState), "state",
		"only jobs in these states, repeatable (default: "+joinStates(a.action.States)+")")
}

func (a *actionFlags) run(cmd *cobra.Command, args []string) error {
	byID := len(args) > 0 || a.file != ""
	if err := a.check(cmd, args, byID); err != nil {
		return err
	}
	access := connect.Write
	if a.confirm.DryRun {
		access = connect.Read
	}
	c, done, err := a.Open(cmd.Context(), access)
	if err != nil {
		return err
	}
	defer done()
	var queues []string
	if a.queue != "" || !byID {
		if queues, err = selectQueues(cmd.Context(), c, a.queue); err != nil {
			return a.Explain(err)
		}
	}
	resumed := bulkstore.NewResumedFlows()
	r := actionRun{actionFlags: a, cmd: cmd, client: c, operator: connect.Operator(cmd, c), out: cli.NewOutput(cmd, a.json), printIDs: a.ids, done: tally{}}
	r.operator.Resumed = resumed
	r.out.Strict = !a.confirm.DryRun
	r.list = r.out.Listing("ID", "QUEUE", "STATE")
	ctx := cmd.Context()
	defer r.warnOfFlows(ctx, resumed)
	if a.beforehand != nil {
		if err := a.beforehand(ctx, &r); err != nil {
			return err
		}
	}
	defer func() {
		if a.afterwards != nil && !a.confirm.DryRun && r.done.sum() > 0 {
			a.afterwards(ctx, &r)
		}
	}()
	if byID {
		return (&actionByID{actionRun: r, changes: r.operator.Batch(a.action)}).run(ctx, args)
	}
	return (&bulkAction{actionRun: r, queues: queues}).run(ctx)
}

// check rejects arguments that contradict each other, before the command connects to Redis.
func (a *actionFlags) check(cmd *cobra.Command, args []string, byID bool) error {
	switch byFilter := a.all || a.filter.given(cmd); {
	case len(args) > 0 && a.file != "":
		return cli.Usagef("ids and --file: give one of them")
	case byID && (byFilter || cmd.Flags().Changed("limit") || cmd.Flags().Changed("state")):
		return cli.Usagef("ids and a filter: give one of them")
	case !byID && !byFilter:
		return cli.Usagef("which jobs? give their ids, --file, a filter such as --kind, or --all")
	}
	if err := checkIDs(cmd, args); err != nil {
		return err
	}
	for _, s := range a.states {
		if !slices.Contains(a.allowed, s) {
			return cli.Usagef("--state %s: %s takes jobs that are %s", s, cmd.CommandPath(), joinStates(a.allowed))
		}
	}
	if a.checkMore != nil {
		if err := a.checkMore(); err != nil {
			return err
		}
	}
	if err := a.filter.check(cmd, args); err != nil || len(args) > 0 {
		return err
	}
	return a.confirm.Check(cmd, args)
}

func checkIDs(_ *cobra.Command, ids []string) error {
	for _, id := range ids {
		if err := jobdata.CheckID(id); err != nil {
			return cli.Usagef("%w", err)
		}
	}
	return nil
}

// actionRun holds the state and the progress of a running action.
type actionRun struct {
	*actionFlags
	cmd      *cobra.Command
	client   *queue.Client
	operator admin.Operator
	out      *cli.Output
	list     *cli.Listing // collects the jobs whose ids are printed
	printIDs bool
	done     tally
	failed   int64
	left     int64 // jobs that have moved to a state that the action does not cover
}

// jobResult is the JSON of one job.
type jobResult struct {
	ID    string      `json:"id"`
	Queue string      `json:"queue,omitempty"`
	State queue.State `json:"state,omitempty"`
	Error string      `json:"error,omitempty"`
}

// actionResult is the JSON of an action on many jobs.
type actionResult struct {
	Action   string `json:"action"`
	Done     int64  `json:"done"`
	States   tally  `json:"states,omitempty"`
	Failed   int64  `json:"failed"`
	Left     int64  `json:"left,omitempty"`
	Complete bool   `json:"complete"`
}

// say writes a line to stderr.
func (r *actionRun) say(parts ...any) { fmt.Fprintln(r.cmd.ErrOrStderr(), parts...) }

// warnOfCrashes warns before the retry of a job that has probably crashed nodes or workers.
func (r *actionRun) warnOfCrashes(ctx context.Context, q string, f queue.Filter) {
	if r.action.Name != store.ActionRetry {
		return
	}
	if text := view.RetryWarning(ctx, r.client, q, f); text != "" {
		r.say("warning:", cli.OneLine(text))
	}
}

// print prints the id of a job that was changed, if ids are printed.
func (r *actionRun) print(v jobResult) error {
	switch {
	case !r.printIDs:
		return nil
	case r.out.JSON || r.confirm.DryRun:
		return r.list.Add(v, v.ID, v.Queue, string(v.State))
	}
	return r.out.Print(v.ID, "\n")
}

// refuse counts a job that could not be changed, and reports it on stderr and in the JSON list of ids.
func (r *actionRun) refuse(q, id string, err error) error {
	r.failed++
	r.say("kelpie:", jobdata.PlainText(err))
	if !r.out.JSON || !r.printIDs {
		return nil
	}
	return r.list.Add(jobResult{ID: id, Queue: q, Error: err.Error()})
}

// finish writes the end of the output to stdout. complete is false if the action was cut short.
func (r *actionRun) finish(complete bool, states tally) error {
	switch {
	case r.printIDs && (r.out.JSON || r.confirm.DryRun && r.list.N > 0):
		return r.list.End(r.cmd.ErrOrStderr(), "")
	case r.out.JSON:
		return r.out.PrintJSON(actionResult{r.action.Name, r.done.sum(), states, r.failed, r.left, complete})
	}
	return r.out.Flush()
}

// StateNames converts states to strings.
func StateNames(states []queue.State) []string {
	return cli.Map(states, func(s queue.State) string { return string(s) })
}

func joinStates(states []queue.State) string { return cli.JoinWords(StateNames(states), "or") }

// concernsOneJob reports whether an error is about one job, so that the others can still
// be changed.
func concernsOneJob(err error) bool {
	return errors.Is(err, queue.ErrNoJob) || errors.Is(err, queue.ErrWrongState) || errors.Is(err, queue.ErrExists) || errors.Is(err, queue.ErrReserved) ||
		errors.Is(err, queue.ErrDuplicate)
}
