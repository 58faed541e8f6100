package flowcmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator inspects flows at three levels of detail. "kelpie flows list" shows which flows have failed, "show"
// gives the steps of one flow and says what each running step waits for, and "jobs" gives the result or error of
// each job of a step. There can be very many flows and jobs, so both lists are read from Redis and printed one page
// at a time.

// listPage is how many flows are read at a time.
const listPage = 100

type listFlags struct {
	connect.Connection
	state flows.State
	limit int
	json  bool
}

func newList() *cobra.Command {
	var f listFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List flows, the newest first",
		Long: `List flows, the newest first. STEPS and JOBS say how many have completed, of all that
are not skipped. --state outdated lists the completed flows that have an outdated step.

The JSON is an array of what "kelpie flows show" prints.`,
		Example: "  kelpie flows list\n  kelpie flows list --state failed --json | jq -r '.[].id'",
		Args:    cli.ExactArgs(0, ""),
		RunE:    f.Run(connect.Read, f.check, f.list),
	}
	f.AddFlags(cmd)
	states := cli.Map(append(slices.Clip(flows.States), flows.Outdated), func(s flows.State) string { return string(s) })
	cmd.Flags().Var(cli.ValueFlag(&f.state, "STATE", "", func(s string) (flows.State, error) {
		if !slices.Contains(states, s) {
			return "", errors.New("must be " + cli.JoinWords(states, "or"))
		}
		return flows.State(s), nil
	}), "state", "only flows in this state: "+cli.JoinWords(states, "or"))
	_ = cmd.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(states, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	// This flag has no environment variable, because KELPIE_STATE names states of jobs.
	cli.CommandLineOnly(cmd, "state")
	cmd.Flags().IntVar(&f.limit, "limit", 0, "at most `N` flows; 0 is all")
	cli.JSONFlag(cmd, &f.json, "a JSON array")
	return cmd
}

func (f *listFlags) check(*cobra.Command, []string) error {
	if f.limit < 0 {
		return cli.Usagef("--limit %d: must be 0 or more", f.limit)
	}
	return nil
}

func (f *listFlags) list(cmd *cobra.Command, c *queue.Client, _ []string) error {
	l := cli.NewOutput(cmd, f.json).Listing("ID", "STATE", "STEPS", "JOBS", "FAILED", "STARTED", "FINISHED")
	empty := `no flows; "kelpie flows start" starts one`
	if f.state != "" {
		empty = "no " + string(f.state) + " flows"
	}
	for before := int64(0); ; {
		page, next, err := flows.List(cmd.Context(), c, f.state, before, listPage)
		if f.limit > 0 && l.N+len(page) >= f.limit {
			page, next = page[:f.limit-l.N], 0
		}
		for _, flow := range page {
			n := countsOf(view.CancelledApart(flow.Info))
			if err := l.Add(view.FlowOf(flow.Info), flow.ID, stateText(flow.Info), part(n.completedSteps, n.steps), part(n.completed, n.jobs),
				strconv.Itoa(n.failed), cli.JSONTime(flow.StartedAt).String(), cli.JSONTime(flow.FinishedAt).String()); err != nil {
				return err
			}
		}
		if before = next; err != nil || next == 0 {
			return l.EndPartial(f.Explain(err), cmd.ErrOrStderr(), empty)
		}
	}
}

// counts are the sums over the steps of a flow that are not skipped.
type counts struct{ steps, completedSteps, jobs, completed, failed int }

func countsOf(f flows.Info) (n counts) {
	for _, s := range f.Steps {
		if s.State == flows.Skipped {
			continue
		}
		n.steps, n.jobs, n.completed, n.failed = n.steps+1, n.jobs+s.Jobs, n.completed+s.Completed, n.failed+s.Failed
		if s.State == flows.Completed {
			n.completedSteps++
		}
	}
	return n
}

func part(n, all int) string { return fmt.Sprintf("%d/%d", n, all) }

// stepsWhere returns the names of the steps for which fits returns true.
func stepsWhere(f flows.Info, fits func(flows.StepInfo) bool) (names []string) {
	for _, s := range f.Steps {
		if fits(s) {
			names = append(names, s.Name)
		}
	}
	return names
}

func stateText(f flows.Info) string {
	if f.Cancelling {
		return "being cancelled"
	}
	return string(f.State)
}

func stepStateText(s flows.StepInfo) string {
	if s.Outdated {
		return string(s.State) + " (outdated)"
	}
	return string(s.State)
}

func newShow() *cobra.Command {
	return onFlow(&cobra.Command{
		Use:   "show ID",
		Short: "Show a flow with its steps",
		Long: `Show a flow with its steps. A flow is running, completed, failed or cancelled. A step is blocked
(it waits for other steps), running, completed, failed, cancelled, or skipped (its "when" is not met).
A running step says since when it runs, what its oldest job waits for, and what helps.

The JSON is {id, state, started_at, finished_at, steps[{step, kind, queue, after, when, state,
jobs, completed, failed}]}, and cancelling, warnings, outdated, inputs, adds_to, batch, held and skipped where they apply.
There a cancelled job or step counts as failed.
A step also has started_at and finished_at, and while it runs wait {job, for, since, stuck, advice}.`,
		Example: "  kelpie flows show album-17\n  kelpie flows show album-17 --json | jq -r .state",
	}, connect.Read, show)
}

func show(c call) error {
	f := c.flow.Info
	waits, err := stuck.OfFlow(c.ctx, c.client, c.flow)
	if err != nil {
		return err
	}
	if c.out.JSON {
		return c.out.PrintJSON(stuck.FlowView(f, waits))
	}
	defer warn(c.cmd, c.client, c.flow)
	line := func(name, value string) { _ = c.out.Print(fmt.Sprintf("%-13s%s\n", name, cli.OneLine(value))) } // End returns the error
	line("id", f.ID)
	line("state", stateText(f))
	line("started at", cli.JSONTime(f.StartedAt).String())
	line("finished at", cli.JSONTime(f.FinishedAt).String())
	showHeldAndSkipped(f, line)
	for _, s := range f.Steps {
		if w, ok := waits[s.Name]; ok {
			_ = c.out.Print("\n")
			line("step", s.Name+", running since "+cli.JSONTime(s.StartedAt).String())
			line("oldest job", w.Job)
			line("waits for", w.For)
			line("since", jobs.SinceText(w))
			if w.Advice != "" {
				line("advice", w.Advice)
			}
		}
	}
	_ = c.out.Print("\n")
	l := c.out.Listing("STEP", "KIND", "QUEUE", "STATE", "JOBS", "COMPLETED", "FAILED", "AFTER")
	for _, s := range view.CancelledApart(f).Steps {
		after := cli.FirstOf(s.After)
		if s.When != "" && s.When != flows.Completed {
			after += " (when " + string(s.When) + ")"
		}
		_ = l.Add(nil, s.Name, s.Kind, s.Queue, stepStateText(s), strconv.Itoa(s.Jobs), strconv.Itoa(s.Completed), strconv.Itoa(s.Failed), after)
	}
	return l.End(c.cmd.ErrOrStderr(), "")
}

func newJobs() *cobra.Command {
	var onlyFailed bool
	cmd := onFlow(&cobra.Command{
		Use:   "jobs ID STEP",
		Short: "List the jobs of a step with their results",
		Long: `List the jobs of a step in their order, with the start of their result or error. A job is open,
completed, failed or skipped. It is in its queue, for "kelpie jobs show", from the start of its step.

The JSON is an array of {step, index, id, state, result or result_base64, error, skipped}. A
skipped job has the state failed there. A list of any length is written as it is read.`,
		Example: "  kelpie flows jobs album-17 resize --failed\n  kelpie flows jobs album-17 resize --json | jq '.[].result'",
		Args:    cli.ExactArgs(2, "the id of a flow or the name of its step"),
	}, connect.Read, func(c call) error { return listJobs(c, c.args[1], onlyFailed) })
	cmd.Flags().BoolVar(&onlyFailed, "failed", false, "only the jobs that have failed")
	return cmd
}

func (c call) checkStep(step string) error {
	if steps := cli.Map(c.flow.Steps, func(s flows.StepInfo) string { return s.Name }); !slices.Contains(steps, step) {
		return cli.NotFoundf("its steps are "+cli.FirstOf(steps), "flow %s has no step %q", c.flow.ID, cli.Clip(step))
	}
	return nil
}

func listJobs(c call, step string, onlyFailed bool) error {
	if err := c.checkStep(step); err != nil {
		return err
	}
	empty := "step " + step + " has no jobs"
	if onlyFailed {
		empty = "step " + step + " has no failed jobs"
	}
	info := c.flow.Steps[slices.IndexFunc(c.flow.Steps, func(s flows.StepInfo) bool { return s.Name == step })]
	l := c.out.Listing("INDEX", "ID", "STATE", "RESULT OR ERROR")
	for from := 0; ; {
		page, next, err := c.flow.Jobs(c.ctx, step, onlyFailed, from)
		for _, j := range page {
			outcome := cmp.Or(errorcause.Line(j.Error), strings.TrimSpace(cli.Preview(j.Result)))
			state := string(j.State)
			if j.Skipped {
				state = "skipped"
			} else if view.WasCancelled(info, j) {
				state = "cancelled"
			}
			if err := l.Add(view.FlowJobOf(j), strconv.Itoa(j.Index), j.ID, state, cli.Shorten(outcome, 100)); err != nil {
				return err
			}
		}
		if from = next; err != nil || next == 0 {
			return l.EndPartial(err, c.cmd.ErrOrStderr(), empty)
		}
	}
}
