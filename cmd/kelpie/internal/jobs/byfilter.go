package jobs

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/queue"
)

// bulkAction is an action on all jobs of some queues and states that match a filter. It
// holds one batch in memory.
type bulkAction struct {
	actionRun
	queues []string
	away   error // names the queues that are left out
	match  queue.Filter
	total  int64 // counted before; -1: not counted
	bar    cli.ProgressBar
}

// tally counts jobs by the state that they had.
type tally map[queue.State]int64

func (t tally) sum() (n int64) {
	for _, v := range t {
		n += v
	}
	return n
}

// String is such as "300 waiting and 45 delayed jobs".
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

func (m *bulkAction) run(ctx context.Context) (err error) {
	if m.match, err = m.filter.resolve(ctx, &m.Connection); err != nil {
		return err
	}
	if len(m.states) == 0 {
		m.states = m.action.states
	}
	m.queues, m.away = m.client.Store().Reachable(ctx, m.queues)
	if m.away = m.Explain(m.away); m.away != nil && len(m.queues) == 0 {
		return m.away
	}
	for _, q := range m.queues {
		m.warnOfCrashes(ctx, q, m.match)
	}
	m.total = -1
	if !m.confirm.Yes || m.confirm.DryRun || cli.IsTerminal(m.cmd.ErrOrStderr()) {
		counts, err := m.count(ctx)
		if err != nil {
			return m.Explain(err)
		}
		if m.confirm.DryRun {
			return m.show(counts)
		}
		found := tally{}
		for _, n := range counts {
			found[n.State] += n.Jobs
		}
		if m.total = found.sum(); m.total == 0 {
			return m.end(ctx)
		}
		if err := m.confirm.Ask(m.cmd, m.question(found)); err != nil {
			return err
		}
	}
	m.bar = cli.NewCountBar(m.cmd, m.verb, m.total)
	if err := m.change(ctx); err != nil {
		return m.abort(ctx, err)
	}
	return m.end(ctx)
}

// count returns the number of matching jobs for each queue and state.
func (m *bulkAction) count(ctx context.Context) (counts []stateCount, err error) {
	f, left := m.match, int64(m.match.Limit)
	for _, q := range m.queues {
		for _, s := range m.states {
			f.Limit = int(left)
			n, err := m.client.Count(ctx, q, s, f)
			if err != nil {
				return nil, err
			}
			if m.match.Limit > 0 {
				n = min(n, left)
				left -= n
			}
			if n > 0 {
				counts = append(counts, stateCount{q, s, n})
			}
			if m.match.Limit > 0 && left == 0 {
				return counts, nil
			}
		}
	}
	return counts, nil
}

// show prints the result of a dry run.
func (m *bulkAction) show(counts []stateCount) error {
	l := m.out.Listing("QUEUE", "STATE", "JOBS")
	for _, n := range counts {
		_ = l.Add(n, n.Queue, string(n.State), strconv.FormatInt(n.Jobs, 10)) // End returns the error
	}
	return l.EndPartial(m.away, m.cmd.ErrOrStderr(), "no such jobs")
}

func (m *bulkAction) question(found tally) string {
	text := cli.Capitalize(m.verb) + " " + found.String() + " of " + m.where()
	if words := m.filter.words(); words != "" {
		text += " (" + words + ")"
	}
	return text + "?"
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

// change does the action to all jobs that match. After a signal it finishes the current
// batch, since the result of that would be unknown otherwise.
func (m *bulkAction) change(ctx context.Context) error {
	for _, q := range m.queues {
		for _, s := range m.states {
			f := m.match
			if f.Limit > 0 {
				if f.Limit -= int(m.done.sum()); f.Limit <= 0 {
					return nil
				}
			}
			before, detail := m.done[s], strings.TrimSuffix(string(s)+", "+m.filter.words(), ", ")
			for p, err := range m.action.all(m.client, context.WithoutCancel(ctx), q, s, f) {
				if p.Done > 0 {
					m.note(q, "", detail, before+p.Done-m.done[s])
					m.done[s] = before + p.Done
				}
				if e := m.report(q, p); e != nil {
					return e
				}
				if err != nil {
					return m.Explain(err)
				}
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
			}
		}
	}
	return nil
}

// report prints the result of one batch.
func (m *bulkAction) report(q string, p queue.Progress) error {
	m.bar.Set(m.done.sum())
	for _, r := range p.Failed {
		m.bar.Clear()
		_ = m.refuse(q, r.ID, r.Err) // Flush returns the error, here and below
	}
	for _, id := range p.IDs {
		_ = m.print(jobResult{ID: id, Queue: q})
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
	if m.done.sum() == 0 && m.failed == 0 {
		m.say("no such jobs: nothing to " + m.verb)
		return nil
	}
	line := m.done.String() + " of " + m.where() + " " + m.action.done
	if m.verb == cancelVerb && m.done[queue.Active] > 0 {
		line += "; the handlers of active jobs are told to stop, and those jobs end as cancelled"
	}
	if m.failed == 0 {
		m.say(line)
		return nil
	}
	m.say(line + "; " + cli.CountJobs(m.failed, "") + " named above could not be " + m.action.done)
	return cli.Printed(cli.Failedf("%d jobs could not be %s", m.failed, m.action.done))
}

// abort ends a run that a signal, Redis or stdout has stopped.
func (m *bulkAction) abort(ctx context.Context, err error) error {
	m.bar.Clear()
	code, hint := cli.CodeOf(err), cli.HintOf(err)
	if m.done.sum() > 0 {
		code = cli.ExitFailed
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
	return cli.Errorf(code, hint, "%w; %s %s%s", err, m.done, m.action.done, counted)
}

// stdoutError adds the number of changed jobs to a write error.
func (m *bulkAction) stdoutError(err error) error {
	if m.done.sum() == 0 {
		return err
	}
	return cli.Failedf("%w; %s %s", err, m.done, m.action.done)
}
