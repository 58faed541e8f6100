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

	"github.com/kelpiehq/kelpie/queue"
)

// pageSize is how many tasks one step reads or moves.
const pageSize = 100

// mover is one run of the command.
type mover struct {
	options
	from     source
	to       *queue.Client
	report   report
	progress io.Writer
	printed  time.Time // the last line of progress
}

// plan is the work on one queue.
type plan struct {
	queueReport
	ids     []string          // of the tasks that can be moved
	held    bool              // the queue is paused in asynq, and its jobs would run in Kelpie
	reasons map[string]string // by id: why the move has left a task
	left    []leftTask

	full     bool // the queue of Kelpie has refused a job
	hasTaken bool // an earlier run was interrupted
}

// run reads all tasks before it moves one, so that a collision of names changes nothing. It reads
// them again afterwards: the report lists what is in asynq, and not what the mover expects there.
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
		if _, err := m.queues.of(name); err != nil { // also between queues of separate runs
			return nil, err
		}
		if len(m.only) == 0 || slices.Contains(m.only, name) {
			selected = append(selected, name)
		}
	}
	return selected, nil
}

// checkServers refuses a move while asynq works: its active tasks could return after the move.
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
		if p.hasTaken { // first: another queue with the same target would end the pause that these tasks need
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

// load reads tasks, and gives each its job or the reason why it is left.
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
		case t.taken != nil && p.To != "" && t.job.ID != "": // the run that took it has checked it, by its flags
			t.reason = ""
		case t.reason != "":
		case p.held:
			t.reason = "its queue is paused in asynq: unpause it there, or pause it in Kelpie too"
		default:
			fit, jobIDs = append(fit, t), append(jobIDs, t.job.ID)
		}
	}
	places, err := m.to.Store().Places(ctx, p.To, jobIDs)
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

// listLeft adds all tasks to the report that are in asynq after the move.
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

// addNotes says why moved jobs will not run. It leaves out what Redis does not tell.
func (m *mover) addNotes(ctx context.Context) {
	nodes, nodesErr := m.to.Nodes(ctx)
	for _, q := range m.report.Queues {
		if nodesErr == nil && q.Moved > 0 && !slices.ContainsFunc(nodes, func(n queue.NodeInfo) bool {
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
