package jobs

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator who selects jobs by a filter, as in "kelpie dead retry --kind mail.send", may change millions of jobs
// with one command. So the command first counts the matching jobs and asks for confirmation. It then changes only
// the jobs that it counted, and not other jobs that began to match while the question was open. With --yes it asks
// nothing.
//
// The work is done in batches. If Ctrl-C or an error stops it, the command says how many jobs it has changed.

// bulkAction is an action on all jobs of some queues and states that match a filter. It keeps only one batch in
// memory, plus a hash of the id of each job that the operator was asked to confirm.
type bulkAction struct {
	actionRun
	queues []string
	away   error // names the queues that are skipped because their Redis master does not answer
	total  int64 // the number of jobs counted beforehand; -1 if they were not counted
	bar    cli.ProgressBar
}

// tally counts jobs by the state that they had before the action.
type tally map[queue.State]int64

func (t tally) sum() (n int64) {
	for _, v := range t {
		n += v
	}
	return n
}

// String returns a text such as "300 waiting and 45 delayed jobs".
func (t tally) String() string {
	var parts []string
	for _, s := range queue.States {
		if t[s] > 0 {
			parts = append(parts, cli.FormatCount(t[s])+" "+string(s))
		}
	}
	switch t.sum() {
	case 0:
		return "no jobs"
	case 1:
		return parts[0] + " job"
	}
	return cli.JoinWords(parts, "and") + " jobs"
}

// stateCount is how many jobs of a queue are in a state.
type stateCount struct {
	Queue string      `json:"queue"`
	State queue.State `json:"state"`
	Jobs  int64       `json:"jobs"`
}

func (m *bulkAction) run(ctx context.Context) error {
	f, err := m.filter.resolve(ctx, &m.Connection, m.client)
	if err != nil {
		return err
	}
	if len(m.states) == 0 {
		m.states = m.action.States
	}
	m.queues, m.away = store.Of(m.client).Reachable(ctx, m.queues)
	if m.away = m.Explain(m.away); m.away != nil && len(m.queues) == 0 {
		return m.away
	}
	for _, q := range m.queues {
		m.warnOfCrashes(ctx, q, f)
	}
	plan := admin.Plan{Action: m.action, Filter: f, Parts: admin.Parts(m.queues, m.states...), Words: m.filter.selection().Words()}
	if !m.confirm.Yes && !m.confirm.DryRun {
		plan.Counted = bulkstore.NewIDSet(math.MaxInt64)
	}
	m.total = -1
	withBar, bar := m.filter.searchBar(ctx, m.cmd, m.client, f, m.queues, m.states...)
	if !m.confirm.Yes || m.confirm.DryRun || cli.IsTerminal(m.cmd.ErrOrStderr()) && !bar.Shown() {
		toCount := plan
		toCount.Filter = withBar
		counted, err := m.operator.Count(ctx, toCount)
		counted.Filter = f // the bar shows only the count
		bar.Clear()
		if err != nil {
			return m.Explain(err)
		}
		if m.confirm.DryRun {
			return m.show(counted)
		}
		if m.total = counted.Total(); m.total == 0 {
			return m.end(ctx)
		}
		if err := m.confirm.Ask(m.cmd, m.question(counted)); err != nil {
			return err
		}
		if !m.confirm.Yes { // with --yes, the count served only for the progress bar
			plan = counted
		}
	}
	if m.total >= 0 {
		bar = cli.NewCountBar(m.cmd, m.action.Name, m.total)
	} else {
		plan.Filter = withBar // the bar of the search shows the progress
	}
	m.bar = bar
	if err := m.change(ctx, plan); err != nil {
		return m.abort(ctx, err)
	}
	return m.end(ctx)
}

// show prints the result of a dry run.
func (m *bulkAction) show(plan admin.Plan) error {
	l := m.out.Listing("QUEUE", "STATE", "JOBS")
	for _, p := range plan.Parts {
		_ = l.Add(stateCount{p.Queue, p.State, p.Jobs}, p.Queue, string(p.State), strconv.FormatInt(p.Jobs, 10)) // End returns the error
	}
	return l.EndPartial(m.away, m.cmd.ErrOrStderr(), "no such jobs")
}

func (m *bulkAction) question(plan admin.Plan) string {
	found := tally{}
	for _, p := range plan.Parts {
		found[p.State] += p.Jobs
	}
	text := cli.Capitalize(m.action.Name) + " " + found.String() + " of " + m.where()
	if words := m.filter.selection().FullWords(); words != "" {
		text += " (" + words + ")"
	}
	text = strings.TrimSuffix(text+", "+m.action.Words, ", ") + "?"
	if s := m.filter.selection(); found[queue.Delayed] > 0 && s.Since != "" && s.Until == "" {
		return "Delayed jobs count by their due time, so --since also selects those that were enqueued long ago. " + text
	}
	return text
}

func (m *bulkAction) where() string {
	if m.queue != "" {
		return "queue " + m.queue
	}
	if m.away != nil {
		return "the queues whose master answers"
	}
	return "all queues"
}

// change carries out the plan batch by batch. After Ctrl-C it still finishes the current batch, because the result
// of an interrupted batch would be unknown.
func (m *bulkAction) change(ctx context.Context, plan admin.Plan) error {
	for step, err := range m.operator.Apply(context.WithoutCancel(ctx), plan) {
		for _, s := range step.States {
			m.done[s]++
		}
		if err := cmp.Or(m.report(step), m.Explain(err), context.Cause(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// report prints the result of one batch.
func (m *bulkAction) report(step admin.Step) error {
	if m.total >= 0 { // otherwise the bar shows the progress of a search
		m.bar.Set(m.done.sum())
	}
	for _, r := range step.Failed {
		m.bar.Clear()
		_ = m.refuse(step.Queue, r.ID, r.Err) // Flush returns the error, here and below
	}
	for _, id := range step.Left {
		m.bar.Clear()
		m.left++
		m.say("left out job " + id + " of queue " + step.Queue + ": it has changed its state")
	}
	for _, id := range step.IDs {
		_ = m.print(jobResult{ID: id, Queue: step.Queue})
	}
	return m.out.Flush()
}

func (m *bulkAction) end(ctx context.Context) error {
	if m.away != nil {
		return m.abort(ctx, m.away)
	}
	m.bar.Clear()
	if err := m.finish(true, m.done); err != nil {
		return m.stdoutError(err)
	}
	defer m.sayLeft()
	if m.done.sum() == 0 && m.failed == 0 && m.left == 0 {
		m.say("no such jobs: nothing to " + m.action.Name)
		return nil
	}
	line := m.done.String() + " of " + m.where() + " " + m.past
	if m.action.Name == store.ActionCancel && m.done[queue.Active] > 0 {
		line += "; the handlers of active jobs are told to stop, and those jobs end as cancelled"
	}
	if m.failed == 0 {
		m.say(line)
		return nil
	}
	m.say(line + "; " + cli.CountJobs(m.failed, "") + " named above could not be " + m.past)
	return cli.Printed(cli.Failedf("%d jobs could not be %s", m.failed, m.past))
}

// sayLeft tells the operator how many selected jobs the action did not change, and why.
func (m *bulkAction) sayLeft() {
	if m.left > 0 {
		m.say("left out " + cli.CountJobs(m.left, "") + " named above, whose new state the command does not cover. That is no failure, so the exit code stays the same. " +
			"Run the command again to see what is left")
	}
	if gone := m.total - m.done.sum() - m.failed - m.left; gone > 0 && !m.confirm.Yes {
		why := "ended, removed, replaced or retried since the question"
		if m.action.Name == store.ActionEdit {
			why = "they have the new values already, or have ended since the question"
		}
		m.say("left out " + cli.CountJobs(gone, "counted") + ": " + why)
	}
}

// abort ends a run that was stopped by Ctrl-C, by Redis or by a failed write to stdout. Its error says how many
// jobs were changed before that.
func (m *bulkAction) abort(ctx context.Context, err error) error {
	m.bar.Clear()
	code, hint := cli.CodeOf(err), cli.HintOf(err)
	if m.done.sum() > 0 {
		code, hint = cli.ExitFailed, strings.TrimPrefix(hint, connect.NothingWritten)
	}
	if context.Cause(ctx) != nil {
		hint = "run the same command again to continue"
	}
	if e := m.finish(false, m.done); e != nil && !errors.Is(err, e) {
		err = m.stdoutError(e)
	}
	counted := ""
	if m.total >= 0 {
		counted = " (" + cli.FormatCount(m.total) + " were counted)"
	}
	return cli.Errorf(code, hint, "%w; %s %s%s", err, m.done, m.past, counted)
}

// stdoutError adds the number of changed jobs to a write error.
func (m *bulkAction) stdoutError(err error) error {
	if m.done.sum() == 0 {
		return err
	}
	return cli.Failedf("%w; %s %s", err, m.done, m.past)
}
