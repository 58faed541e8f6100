package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Before the mover changes anything, it surveys asynq: it reads every waiting task, and decides whether that task
// can become a job or why it must be left. Without --yes, the survey is all that happens, so the operator sees the
// result in advance. With --yes, move.go then moves the tasks, and a second survey finds what is really left.

// pageSize is how many tasks one step reads or moves.
const pageSize = 100

// mover is one run of the command.
type mover struct {
	options
	from     source
	to       *queue.Client
	report   report
	progress io.Writer
	printed  time.Time // when the last line of progress was printed
}

// plan is the result of the survey of one queue, and the state of its move.
type plan struct {
	queueReport
	ids     []string          // the tasks that can be moved
	held    bool              // paused in asynq, but not by an operator in Kelpie, so moved jobs would run
	reasons map[string]string // by id, why the move has left a task in asynq
	left    []leftTask

	full     bool // the queue in Kelpie is full
	hasTaken bool // an interrupted run has left taken tasks
}

// run surveys all queues before it moves any task, so that a collision of names stops it before anything has
// changed. After the move it surveys them again, so that the report lists what really is in asynq, and not what the
// mover expects there.
func (m *mover) run(ctx context.Context) error {
	if _, err := m.to.QueueNames(ctx); err != nil {
		return fmt.Errorf("Redis of Kelpie: %w", err)
	}
	names, err := m.selectQueues(ctx)
	if err != nil {
		return err
	}
	if err := m.checkServers(ctx, names); err != nil {
		return err
	}
	plans, err := m.surveyAll(ctx, names)
	if err != nil {
		return err
	}
	for _, p := range plans {
		m.report.Queues = append(m.report.Queues, &p.queueReport)
	}
	defer m.addNotes(context.WithoutCancel(ctx))
	if !m.yes {
		for _, p := range plans {
			p.Moved = len(p.ids)
			m.report.addLeft(p.Queue, p.left)
		}
		return nil
	}
	for _, p := range plans {
		if err := m.moveQueue(ctx, p); errors.Is(err, errTakenOver) {
			return err
		} else if err != nil {
			return fmt.Errorf("queue %q: %w\nNo task is lost. Run the same command again to finish", p.Queue, err)
		}
	}
	return m.listLeft(ctx, plans)
}

func (m *mover) selectQueues(ctx context.Context) ([]string, error) {
	all, err := m.from.queues(ctx)
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, usageError{errors.New("this Redis has no queues of asynq: check the address and the database of --asynq")}
	}
	for _, name := range m.only {
		if !slices.Contains(all, name) {
			return nil, usageError{fmt.Errorf("--queue %q: asynq has only the queues %q", name, all)}
		}
	}
	var selected []string
	for _, name := range all {
		// Check unselected queues too, because their names could collide in a later run.
		if _, err := m.queues.of(name); err != nil {
			return nil, err
		}
		if len(m.only) == 0 || slices.Contains(m.only, name) {
			selected = append(selected, name)
		}
	}
	return selected, nil
}

// checkServers refuses a move while an asynq server runs, because its active tasks could return to the queue after
// the move. In a dry run it only adds a note.
func (m *mover) checkServers(ctx context.Context, queues []string) error {
	servers, err := m.from.servers(ctx, queues)
	if err != nil || len(servers) == 0 {
		return err
	}
	text := "asynq servers are running: " + strings.Join(servers, ", ") + ". Stop them before the move; a killed one counts for 10 s"
	if m.yes {
		return errors.New(text)
	}
	m.report.note("%s", text)
	return nil
}

func (m *mover) surveyAll(ctx context.Context, names []string) (plans []*plan, err error) {
	for _, name := range names {
		p := &plan{queueReport: queueReport{Queue: name, To: m.queues.given[name]}, reasons: map[string]string{}}
		if err := m.survey(ctx, p); err != nil {
			return nil, fmt.Errorf("queue %q: %w", name, err)
		}
		// This queue goes first, because moving another queue with the same target would end the pause that its
		// taken tasks need.
		if p.hasTaken {
			plans = slices.Insert(plans, 0, p)
		} else {
			plans = append(plans, p)
		}
	}
	return plans, nil
}

// survey counts the tasks of a queue, and finds out which can be moved. It writes nothing.
func (m *mover) survey(ctx context.Context, p *plan) error {
	l, err := m.from.list(ctx, p.Queue)
	if err != nil {
		return err
	}
	p.Archived, p.Completed, p.held, p.hasTaken = l.archived, l.completed, l.paused, l.hasTaken
	if l.paused && p.To != "" {
		info, err := m.describe(ctx, p.To)
		if err != nil {
			return err
		}
		p.held = !info.Paused || info.PausedBy == actor
	}
	for ids := range slices.Chunk(l.ids, pageSize) {
		tasks, err := m.load(ctx, p, ids)
		if err != nil {
			return err
		}
		for _, t := range tasks {
			p.count(t.state)
			if t.reason == "" {
				p.ids = append(p.ids, t.id)
			} else {
				p.left = append(p.left, leftTask{p.Queue, t.id, t.typ, t.state, t.reason})
			}
		}
	}
	return nil
}

const idUsed = "Kelpie has another job with this id in the queue"

// load reads tasks from asynq, and converts each into its job. For a task that cannot be moved, it sets the reason.
func (m *mover) load(ctx context.Context, p *plan, ids []string) ([]*task, error) {
	tasks, err := m.from.read(ctx, p.Queue, ids)
	if err != nil {
		return nil, err
	}
	var fit []*task
	var jobIDs []string
	for _, t := range tasks {
		if err := m.convert(t, p.To); err != nil {
			return nil, err
		}
		switch {
		// The run that took this task has already accepted it, perhaps with other flags.
		case t.taken != nil && p.To != "" && t.job.ID != "":
			t.reason = ""
		case t.reason != "":
		case p.held:
			t.reason = "its queue is paused in asynq: unpause it there, or pause it in Kelpie too"
		default:
			fit, jobIDs = append(fit, t), append(jobIDs, t.job.ID)
		}
	}
	places, err := store.Of(m.to).Places(ctx, p.To, jobIDs)
	if err != nil {
		return nil, fmt.Errorf("Redis of Kelpie: %w", err)
	}
	for i, place := range places {
		if place.State != "" {
			fit[i].reason = idUsed
		}
	}
	return tasks, nil
}

// listLeft adds to the report all tasks that are still in asynq after the move.
func (m *mover) listLeft(ctx context.Context, moved []*plan) error {
	names, err := m.selectQueues(ctx)
	if err != nil {
		return err
	}
	plans, err := m.surveyAll(ctx, names)
	if err != nil {
		return err
	}
	for _, p := range plans {
		if i := slices.IndexFunc(moved, func(o *plan) bool { return o.Queue == p.Queue }); i >= 0 {
			p.reasons = moved[i].reasons
		} else {
			m.report.Queues = append(m.report.Queues, &p.queueReport)
		}
		for ids := range slices.Chunk(p.ids, pageSize) {
			tasks, err := m.load(ctx, p, ids)
			if err != nil {
				return err
			}
			for _, t := range tasks {
				reason := cmp.Or(p.reasons[t.id], "it arrived or changed during the move: stop asynq's producers and run again")
				p.left = append(p.left, leftTask{p.Queue, t.id, t.typ, t.state, reason})
			}
		}
		m.report.addLeft(p.Queue, p.left)
	}
	return nil
}

// addNotes adds notes on why moved jobs will not run yet: no node serves their queue, or that queue is paused. If
// Redis does not answer, it leaves these notes out.
func (m *mover) addNotes(ctx context.Context) {
	nodes, nodesErr := nodestore.Of(m.to).Nodes(ctx)
	for _, q := range m.report.Queues {
		if nodesErr == nil && q.Moved > 0 && !slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool {
			_, serves := n.Queues[q.To]
			return serves || n.Pulled[q.To] != nil
		}) {
			m.report.note("no node of Kelpie serves the queue %s now", q.To)
		}
	}
	infos, _ := m.to.Queues(ctx)
	for _, info := range infos {
		if info.Paused && info.PausedBy == actor {
			m.report.note("an unfinished move keeps the queue %s paused in Kelpie. Do not resume it: run the mover with --yes", info.Name)
		} else if info.Paused && slices.ContainsFunc(m.report.Queues, func(q *queueReport) bool { return q.To == info.Name }) {
			m.report.note("the queue %s was paused in Kelpie before, and stays paused", info.Name)
		}
	}
}
