package overview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
)

// On a Redis Cluster, each queue lives on one of several masters. One master can be down ("away") while the others
// work, its clock can differ, and it can carry much more load than the rest ("hot"). The overview must keep showing
// the reachable queues, and must name the master at fault. None of this applies to a single Redis.

const (
	// On a Redis Cluster a script can touch only one queue, so a pipeline with one call for each queue replaces the
	// script over many queues. pipelineSize commands of a pipeline count as one command in the budget.
	pipelineSize           = 50
	clusterVersionsPerPoll = 3 * pipelineSize

	hotFrom = 100 // jobs a minute; a master with fewer is never hot
)

// AdviceMaster says what to do about a master that does not answer.
const AdviceMaster = "start it again, or let a replica replace it; redis-cli --cluster check HOST:PORT shows the state of the cluster"

// Master is a master of a Redis Cluster.
type Master struct {
	Addr   string   `json:"address"`
	Away   bool     `json:"away"`
	Shared bool     `json:"shared"` // it stores the heartbeats, the schedules and the sweeper lock
	Bytes  int64    `json:"bytes"`
	Queues []string `json:"queues"`          // the busiest first
	Jobs   int64    `json:"jobs_per_minute"` // of its queues
	Share  int64    `json:"percent"`         // of the jobs of all masters
	Hot    bool     `json:"hot"`             // it handles at least 1.5 times the average number of jobs
	Advice string   `json:"advice"`          // what relieves a hot master

	ahead time.Duration // how far its clock is ahead of Snapshot.At
}

// readMasters asks each master for its clock and memory: every 10 s, and when a queue's master has
// failed or come back.
func (r *reader) readMasters(ctx context.Context) {
	if r.store.Cluster == nil || !due(&r.mastersDue, 10*time.Second) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.store.Cluster.CheckTimeout())
	defer cancel()
	_ = r.store.Cluster.Refresh(ctx) // if this fails, the masters known so far are asked
	all, _ := store.OnMasters(context.WithoutCancel(ctx), r.store, func(m *store.Store) (Master, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*r.store.Cluster.CheckTimeout())
		defer cancel()
		info, _ := m.Info(ctx) // all else works without the right to INFO
		now, err := m.Now(ctx)
		return Master{Bytes: store.ServerOf(info).Bytes, ahead: (now.Sub(r.known.At) - time.Since(r.polledAt)).Round(time.Second)}, err
	})
	r.known.Masters = nil
	for _, m := range all {
		if m.Err != nil {
			m.Value = Master{Away: true}
			r.store.Cluster.Suspect(m.Addr)
		}
		m.Value.Addr, m.Value.Shared = m.Addr, m.Addr == r.store.Cluster.MasterOf(jobdata.SharedName)
		r.known.Masters = append(r.known.Masters, m.Value)
	}
}

// Ahead returns how far the clock of a queue's master is ahead of s.At.
func (s *Snapshot) Ahead(name string) time.Duration {
	for _, m := range s.Masters {
		if m.ahead != 0 && slices.Contains(m.Queues, name) {
			return m.ahead
		}
	}
	return 0
}

// locate sets the master of a queue.
func (r *reader) locate(q *Queue) {
	if r.store.Cluster == nil {
		return
	}
	q.Master = r.store.Cluster.MasterOf(q.Name)
	if i := slices.IndexFunc(r.known.Masters, func(m Master) bool { return m.Addr == q.Master }); i >= 0 {
		q.Ahead = r.known.Masters[i].ahead
	}
}

// surveyEach is survey for a Redis Cluster, with one script call for each queue. It marks the queues whose master
// is away, and returns nil as their reply.
func surveyEach(ctx context.Context, s *store.Store, script *store.Script, function string, queues []*queueState, keyNames []string, args []any) (replies store.Reply, _ error) {
	each := len(args) / len(queues)
	argsOf := func(i int) []any { return append([]any{function, len(keyNames)}, args[i*each:(i+1)*each]...) }
	if queues = first(queues, pipelineSize); function == "dead" { // each call may take a millisecond
		queues = first(queues, 3)
	}
	names := make([]string, len(queues))
	for i, q := range queues {
		names[i] = q.Name
	}
	results, errs := s.RunEach(ctx, script, names, keyNames, argsOf)
	for i, q := range queues {
		switch err := store.WrapError("read queues", errs[i]); {
		case err == nil:
			replies, q.Away = append(replies, results[i].List(2)...), q.Away && function != "counts"
		case s.IsMasterAway(err):
			replies, q.Away, q.Broken, q.Counting, q.changed = append(replies, nil), true, true, false, false
		default:
			return replies, err
		}
	}
	return replies, nil
}

// load returns how many jobs entered or left the queue in the last minute, whichever is more.
func (q *Queue) load() int64 { return max(q.LastMinute.In, q.LastMinute.Out) }

// withLoad returns a copy of the masters in which Queues, Jobs and Share are computed from these queues.
func withLoad(masters []Master, queues []*Queue) []Master {
	if len(masters) == 0 {
		return nil
	}
	masters = slices.Clone(masters)
	queues = slices.SortedStableFunc(slices.Values(queues), func(a, b *Queue) int { return cmp.Compare(b.load(), a.load()) })
	var total int64
	for i := range masters {
		m := &masters[i]
		m.Queues, m.Jobs, m.Hot, m.Advice = []string{}, 0, false, ""
		for _, q := range queues {
			if q.Master == m.Addr {
				m.Queues, m.Jobs, total = append(m.Queues, q.Name), m.Jobs+q.load(), total+q.load()
			}
		}
	}
	for i := range masters {
		masters[i].Share = 100 * masters[i].Jobs / max(total, 1)
	}
	return masters
}

// markHot marks the hot masters, and gives each its advice. The advice names the queue whose move to the least busy
// master would balance the two masters best.
func markHot(masters []Master, queues []*Queue) {
	up := filter(masters, func(m Master) bool { return !m.Away })
	for i := range masters {
		m := &masters[i]
		if m.Hot = !m.Away && m.Jobs >= hotFrom && m.Share*int64(len(up)) >= 150; !m.Hot {
			continue
		}
		to, best := slices.MinFunc(up, func(a, b Master) int { return cmp.Compare(a.Jobs, b.Jobs) }), m.Jobs*9/10
		m.Advice = "moving one queue would hardly help; spread the jobs of " + m.Queues[0] + " over several queues, or move many slots"
		for _, q := range queues {
			if after := max(m.Jobs-q.load(), to.Jobs+q.load()); q.Master == m.Addr && after < best {
				best, m.Advice = after, fmt.Sprintf("move slot %d (queue %s) to %s", rediscluster.Slot(q.Name), q.Name, to.Addr)
			}
		}
	}
}

// masterProblems returns one problem for all masters that are away. It names no queue, because users who may see
// only some queues get it too.
func (s *Snapshot) masterProblems() []Problem {
	away := filter(s.Masters, func(m Master) bool { return m.Away })
	p := Problem{Rule: RuleMaster, Action: ActionNodes, Advice: AdviceMaster, Detail: "The queues there take no jobs and run none."}
	switch {
	case len(away) == 1:
		p.Title = "Redis master " + away[0].Addr + " does not answer."
	case len(away) > 1:
		p.Title = fmt.Sprintf("%d Redis masters do not answer.", len(away))
	case slices.ContainsFunc(s.Queues, func(q *Queue) bool { return q.Away }):
		p.Title, p.Advice = "A slot of the Redis Cluster is moving or has no master.", "if it lasts: redis-cli --cluster fix HOST:PORT"
	default:
		return nil
	}
	return []Problem{p}
}
