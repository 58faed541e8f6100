package breaker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	// A comparison reads the rows of all takers, so a large cluster compares less often.
	comparePerNode = 40 * time.Millisecond

	renewViewAfter blame.Millis = 10_000
)

// field is who takes a kind from one queue.
type field struct {
	rows        store.Rows // of each of them
	newestStart blame.Millis
}

// compare renews the verdicts of a kind that are due.
func (s *Set) compare(ctx context.Context, kind string) error {
	due := s.dueQueues(kind)
	if len(due) == 0 {
		return nil
	}
	nodes, err := s.env.Nodes.Recent(ctx)
	if err != nil {
		return err
	}
	rows, err := s.env.Store.AllRows(ctx, kind)
	if err != nil {
		return err
	}
	fields := map[string]field{}
	for name, needsRuns := range due {
		if fields[name], err = s.readField(ctx, name, kind, nodes, rows, needsRuns); err != nil {
			return err
		}
	}
	return s.write(ctx, kind, s.judgeAll(kind, rows, fields), rows)
}

// dueQueues returns the queues that need a comparison. The value says that a taker waits to be overtaken there.
func (s *Set) dueQueues(kind string) map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	due, every := map[string]bool{}, max(roundEvery/2, time.Duration(len(s.env.Nodes.Last()))*comparePerNode)
	for b := range s.watched[kind] {
		for name, v := range b.verdicts {
			if b.isOutdated(v) || time.Since(v.askedAt) >= every {
				due[name] = due[name] || b.needsRuns()
			}
		}
	}
	return due
}

// needsRuns reports that the completions of others can change what is reported about the taker.
func (b *breaker) needsRuns() bool {
	return b.row.Since != 0 && b.row.Overtaken == 0 || b.goodStart == 0 && b.row.Points >= blame.DoubtfulFrom
}

func (s *Set) readField(ctx context.Context, name, kind string, nodes []queue.NodeInfo, rows store.Rows, needsRuns bool) (field, error) {
	workers, err := s.env.Store.WorkersOfKind(ctx, name, kind)
	f := newField(name, kind, nodes, workers, rows)
	if err != nil || !needsRuns {
		return f, err
	}
	runs, _, err := s.env.Store.Runs(ctx, name, kind)
	f.newestStart = runs.NewestStart
	return f, err
}

// newField leaves out the nodes that drain, or do not serve the queue or the kind.
func newField(name, kind string, nodes []queue.NodeInfo, workers []string, rows store.Rows) field {
	f := field{rows: store.Rows{}}
	for _, worker := range workers {
		id := blame.Worker(worker)
		if host := blame.Worker(blame.HostOf(worker)); slices.Contains(rows[host].Workers, worker) {
			id = host
		}
		f.rows[id] = rows[id]
	}
	for _, n := range nodes {
		serves := n.Workers > 0 && n.Queues[name] > 0 && slices.Contains(n.Kinds, kind)
		if serves && !n.Draining {
			f.rows[blame.Taker(n.Name)] = rows[blame.Taker(n.Name)]
		}
	}
	return f
}

// judgeAll applies new fields to the breakers of a kind.
func (s *Set) judgeAll(kind string, rows store.Rows, fields map[string]field) (judged []*breaker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.modeOf(kind) == Off {
		return nil
	}
	s.watchHosts(kind, rows)
	for b := range s.watched[kind] {
		s.merge(b, rows)
		s.judge(b, fields)
		judged = append(judged, b)
	}
	return judged
}

// watchHosts picks up the crashes that other nodes have counted for the hosts of this node's workers.
// The caller holds mu, as for the rest of this file.
func (s *Set) watchHosts(kind string, rows store.Rows) {
	for _, b := range slices.Collect(maps.Keys(s.watched[kind])) {
		if b.host == b.worker || rows[blame.Worker(b.host)].Points == 0 {
			continue
		}
		for name := range b.verdicts {
			if host := s.breaker(b.host, kind); host != nil {
				s.need(host, name)
			}
		}
	}
}

// judge compares one breaker. Its taker is behind if it is so in any queue.
func (s *Set) judge(b *breaker, fields map[string]field) {
	if len(b.verdicts) == 0 {
		return
	}
	now, isBehind, newestStart, hasChanged := s.now(), false, blame.Millis(0), false
	for name, v := range b.verdicts {
		if f, isNew := fields[name]; isNew {
			others, before := maps.Clone(f.rows), v.Verdict
			_, v.isPresent = others[b.id]
			delete(others, b.id)
			for _, worker := range b.row.Workers { // it may have inherited a moment ago
				delete(others, blame.Worker(worker))
			}
			v.Verdict = blame.Compare(now, slices.Collect(maps.Values(others)), s.modeOf(b.kind) == All)
			v.isKnown, v.askedAt, v.hasFailed = true, time.Now(), false
			v.newestStart = f.newestStart
			newestStart, hasChanged = max(newestStart, f.newestStart), hasChanged || v.IsBehind(&b.row) != before.IsBehind(&b.row)
		}
		isBehind = isBehind || v.isKnown && v.IsBehind(&b.row)
	}
	b.row.SetBehind(now, isBehind, newestStart)
	if b.renewView(now) || hasChanged || b.wasOpen != b.isOpen(now) {
		s.noteChange(b)
	}
}

// renewView notes in the row which jobs the taker leaves, for "kelpie jobs show". It reports a change.
func (b *breaker) renewView(now blame.Millis) bool {
	leaves := map[string]blame.Leave{}
	for name, v := range b.verdicts {
		if v.isKnown && v.Leaves(now, &b.row) != blame.LeavesNone {
			leaves[name] = v.Leaves(now, &b.row)
		}
	}
	if len(leaves) == 0 {
		leaves = nil // as JSON returns it
	}
	hasChanged := !maps.Equal(leaves, b.leaves)
	if hasChanged || now-b.row.ViewedAt > renewViewAfter && len(leaves)+b.overdue > 0 {
		b.leaves = leaves
		b.row.Leaves, b.row.Overdue, b.row.ViewedAt = leaves, b.overdue, now
	}
	return hasChanged
}
