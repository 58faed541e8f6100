package queue

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
)

// actions has each step of the model of groups as often as it should happen in a hundred.
func (m *groupModel) actions() (all []func()) {
	for _, a := range []struct {
		share int
		do    func()
	}{
		{13, m.enqueue}, {4, m.enqueueUnique}, {1, m.fire}, {45, m.work}, {6, m.promoteDue}, {4, m.kill}, {4, m.revive}, {2, m.cancel},
		{2, m.remove}, {2, m.reschedule}, {4, m.edit}, {1, m.clean}, {5, m.configureGroup}, {2, m.configureQueue}, {3, m.compare}, {2, m.loseKey},
	} {
		all = append(all, slices.Repeat([]func(){a.do}, a.share)...)
	}
	return all
}

// request returns a random job, and what the rules know of it.
func (m *groupModel) request() (Request, *groupedJob) {
	g := oneOf(m, m.groups...)
	j := &groupedJob{group: g, kind: oneOf(m, "a", "b"), order: oneOf(m, g.orders...), priority: oneOf(m, 5, 5, 5, 5, 8, 1)}
	r := Request{Kind: j.kind, JobOptions: JobOptions{
		Queue: q, Group: g.name, Order: j.order, Priority: Priority(j.priority), MaxAttempts: oneOf(m, 1, 100, 100, 100, 100),
		Delay: oneOf(m, 0, 0, 0, 400*time.Millisecond), Expires: oneOf(m, 0, 0, 0, 0, 300*time.Millisecond),
	}}
	j.mayExpire = r.Expires > 0
	return r, j
}

func (m *groupModel) stored(j *groupedJob, id string, err error) {
	m.ok(err)
	j.id, m.jobs = id, append(m.jobs, j)
}

func (m *groupModel) enqueue() {
	if r, j := m.request(); m.chance(60) { // a single job takes the short path
		id, err := m.c.Enqueue(m.ctx, r)
		m.stored(j, id, err)
	} else {
		requests, jobs := make([]Request, 6), make([]*groupedJob, 6)
		for i := range requests {
			requests[i], jobs[i] = m.request()
		}
		for i, result := range m.c.EnqueueMany(m.ctx, requests) {
			m.stored(jobs[i], result.ID, result.Err)
		}
	}
	m.follow(nil)
}

// sortInbox comes before a call that moves a waiting job, which only the next check may notice. A job
// that is not sorted would leave a gap in fifo, and then come back before the others there.
func (m *groupModel) sortInbox() {
	m.fetch(m.nodes[1], jobrun.Fetch{})
	m.needCheck = true
}

func (m *groupModel) enqueueUnique() {
	m.sortInbox()
	r, j := m.request()
	r.Unique, r.OnDuplicate = oneOf(m, "x", "y"), oneOf(m, DuplicateReplace, DuplicateUpdate, DuplicateRefuse)
	j.unique = r.Unique
	switch result := m.c.EnqueueMany(m.ctx, []Request{r})[0]; {
	case result.Replaced: // it keeps its group and its order
		old := m.job(result.ID)
		old.mayExpire = old.mayExpire || j.mayExpire
		if old.priority != j.priority {
			old.priority, old.state = j.priority, Delayed // and loses its place
		}
	case !errors.Is(result.Err, ErrDuplicate):
		m.stored(j, result.ID, result.Err)
	}
	m.follow(nil)
}

func (m *groupModel) fire() {
	r, j := m.request()
	r.Delay = 0
	m.ok(m.c.SetSchedule(m.ctx, Schedule{Name: "s", Cron: "@daily", Job: r}))
	id, err := m.c.RunSchedule(m.ctx, "s")
	m.stored(j, id, err)
	m.follow(nil)
}

// work has a node end some of its jobs and ask for more.
func (m *groupModel) work() {
	n := oneOf(m, m.nodes...)
	x := jobrun.Fetch{Want: oneOf(m, 0, 1, 2, 8), Suspects: oneOf(m, jobrun.Room{Free: 1 << 20, All: 1}, jobrun.Room{All: 1})}
	if m.chance(30) {
		x.Kinds = oneOf(m, map[string]int{"a": 0}, map[string]int{"b": 1, jobdata.AnyKind: 0})
	}
	n.claims = slices.DeleteFunc(n.claims, func(c *jobrun.Claim) bool {
		ends := m.chance(60)
		if ends {
			x.Settle = append(x.Settle, m.outcome(c))
		}
		return ends
	})
	for _, c := range m.lost {
		c.HoldGroup(time.Second)
		x.Settle = append(x.Settle, c.Settle("n", nil))
	}
	m.lost = nil
	m.fetch(n, x)
}

func (m *groupModel) outcome(c *jobrun.Claim) *jobrun.Result {
	if expired := c.Expired("n"); expired != nil {
		return expired
	}
	if m.unstarted[c] = m.chance(15); m.unstarted[c] {
		return oneOf(m, c.Unserved(), jobrun.Unstarted(c))
	}
	if m.chance(6) {
		c.HoldGroup(oneOf(m, 200*time.Millisecond, 700*time.Millisecond))
	}
	delay := oneOf(m, time.Millisecond, 300*time.Millisecond, 2*time.Second)
	switch oneOf(m, []byte("CCCCCCCRRSLTD")...) {
	case 'R':
		return c.Settle("n", RetryIn(delay, errBroke))
	case 'S':
		return c.Settle("n", Snooze(delay))
	case 'L':
		return c.Released()
	case 'T':
		return c.Stalled("n", errBroke)
	case 'D':
		return c.Settle("n", Discard(errBroke))
	}
	return c.Settle("n", nil)
}

func (m *groupModel) promoteDue() {
	m.promote(m.term)
	m.follow(nil)
}

func (m *groupModel) kill() {
	n := oneOf(m, m.nodes...)
	m.reclaim(m.term, n.ID())
	m.lost = append(m.lost, n.claims...)
	*n = modelNode{Session: m.session(n.ID() + "x")}
	m.follow(nil)
}

func (m *groupModel) revive() {
	m.fetch(m.nodes[1], jobrun.Fetch{}) // a head stays one until an exchange has seen it dead
	spread := map[time.Duration]*bulkstore.Spread{time.Second: bulkstore.NewSpread(time.Second, 2)}
	for _, j := range m.in(nil, Dead) {
		o := RetryOptions{Over: oneOf(m, 0, time.Second), Priority: oneOf(m, nil, nil, Priority(1), Priority(8))}
		retry := o.change()
		retry.Spread = spread[o.Over]
		if err := m.c.jobs.Retry(m.ctx, q, []string{j.id}, retry)[0].Err; !errors.Is(err, ErrDuplicate) && !errors.Is(err, ErrWrongState) {
			m.ok(err)
			j.priority = *cmp.Or(o.Priority, &j.priority)
		}
	}
	m.follow(nil)
}

// withJob calls act for a random job in one of the states, if there is one.
func (m *groupModel) withJob(act func(id string) error, states ...State) {
	if jobs := m.in(nil, states...); len(jobs) > 0 {
		m.ok(act(oneOf(m, jobs...).id))
		m.thinned = true
		m.follow(nil)
	}
}

func (m *groupModel) cancel() {
	m.withJob(func(id string) error { _, err := m.c.Cancel(m.ctx, q, id); return err }, Waiting, Delayed, Active)
}

func (m *groupModel) remove() {
	m.withJob(func(id string) error { _, err := m.c.Remove(m.ctx, q, id, true); return err }, oneOf(m, Waiting, Delayed, Active, Dead))
}

func (m *groupModel) reschedule() {
	m.sortInbox()
	m.withJob(func(id string) error {
		_, err := m.c.Reschedule(m.ctx, q, id, oneOf(m, 0, 500*time.Millisecond), time.Time{})
		if errors.Is(err, ErrWrongState) && m.job(id).mayExpire { // it has expired, or would before it is due
			return nil
		}
		return err
	}, Waiting, Delayed)
}

// edit gives a job a kind and a priority, sometimes on a way to another queue and back.
func (m *groupModel) edit() {
	m.sortInbox()
	jobs := m.in(nil, Waiting, Delayed, Dead)
	if len(jobs) == 0 {
		return
	}
	j := oneOf(m, jobs...)
	e := Edit{Kind: oneOf(m, "a", "b"), Priority: Priority(oneOf(m, j.priority, j.priority, 5, 8, 1)), Queue: oneOf(m, "", "", otherQueue)}
	moves, isReranked := e.Queue != "", *e.Priority != j.priority
	hasRival := j.unique != "" && e.Kind != j.kind && slices.ContainsFunc(m.in(nil, Waiting, Delayed, Active), func(other *groupedJob) bool {
		return other.unique == j.unique && other.kind == e.Kind
	})
	if hasRival && moves { // it could not come back
		e.Kind, hasRival = j.kind, false
	}
	breaksOrder := j.order != "" && (moves || isReranked && j.state != Dead && j.group.head != j)
	_, err := m.c.Edit(m.ctx, q, j.id, e)
	isRefused := errors.Is(err, ErrWrongState)
	headIsUnknown := m.mode == modeMixed && j.order != "" && !moves
	obey(isRefused == breaksOrder || isRefused && hasRival || headIsUnknown, "edit: %v gets %v", j, err)
	if isRefused {
		return
	}
	m.ok(err)
	j.kind, j.priority, m.thinned = e.Kind, *e.Priority, true
	if moves {
		m.follow(nil)
		m.bringBack(j)
		return
	}
	state, class := j.state, j.class
	m.follow(func(*groupedJob, logstore.LogMove) {
		if isReranked {
			j.state, j.group.turn = Delayed, 0 // it loses its place
		}
	})
	if !isReranked && j.state == state {
		j.class = class // a postponed suspect stays one
	}
}

// bringBack moves a job from the other queue into this one.
func (m *groupModel) bringBack(j *groupedJob) {
	_, err := m.c.Edit(m.ctx, otherQueue, j.id, Edit{Queue: q})
	m.stored(j, j.id, err)
	m.follow(nil)
}

// clean deletes all jobs of a state, as an operator or as the sweeper.
func (m *groupModel) clean() {
	if m.chance(75) {
		m.purge(oneOf(m, Waiting, Delayed, Dead))
		return
	}
	m.fetch(m.nodes[1], jobrun.Fetch{}) // a head stays one until an exchange has seen it dead
	m.dropDead(m.term, 0)
	m.needCheck = true
	m.follow(func(j *groupedJob, _ logstore.LogMove) {
		obey(m.mode == modeMixed || j.group.head != j, "order: the head %v is dropped", j)
	})
	for _, j := range m.in(nil, Dead) {
		obey(m.mode == modeMixed || j.group.head == j, "limit: %v is not dropped", j)
	}
	m.wait(time.Millisecond) // later deaths come behind the heads that were passed
}

func (m *groupModel) purge(s State) {
	finish(m.t, m.c.Purge(m.ctx, q, s))
	m.thinned = true
	m.follow(nil)
	obey(len(m.in(nil, s)) == 0, "purge: %v stay", m.in(nil, s))
}

func (m *groupModel) configureGroup() {
	g, groups := oneOf(m, m.groups...), m.c.Groups(q)
	switch {
	case g.paused || m.chance(15):
		g.paused, g.hold = false, time.Time{}
		m.ok(groups.Resume(m.ctx, g.name))
	case m.chance(15):
		g.paused = true
		m.ok(groups.Pause(m.ctx, g.name))
	case !g.ownRate && m.chance(25):
		g.limit, g.weight, g.turn = nil, 1, 0
		m.ok(groups.Reset(m.ctx, g.name))
	default:
		g.limit, g.weight, g.turn = new(oneOf(m, 0, 1, 4)), oneOf(m, 1, 3), 0
		m.ok(groups.Limit(m.ctx, g.name, GroupLimit{Active: g.limit, Weight: &g.weight}))
	}
}

func (m *groupModel) configureQueue() {
	switch {
	case m.queuePaused:
		m.queuePaused = false
		m.ok(m.c.Resume(m.ctx, q))
	case m.chance(10):
		m.queuePaused = true
		m.ok(m.c.Pause(m.ctx, q))
	case m.chance(50):
		m.queueLimit = oneOf(m, 0, 0, 5)
		m.ok(m.c.Limit(m.ctx, q, m.queueLimit))
	default:
		m.defaultLimit = oneOf(m, 0, 1, 3)
		m.ok(m.c.Groups(q).SetDefault(m.ctx, GroupLimit{Active: &m.defaultLimit}))
	}
}

func (m *groupModel) loseKey() {
	if m.mode == modeMixed {
		m.ok(m.rdb.Del(m.ctx, m.key(oneOf(m, "groups", "turns", "timers", "slots"))).Err())
	}
}
