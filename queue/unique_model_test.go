package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// keyModel says who holds each unique key, by the rules of docs/guides/unique.md and docs/reference/job-rules.md.
type keyModel struct {
	*space
	plain    bool // all jobs refuse duplicates until their end
	node     *jobrun.Session
	epoch    int64
	capacity int
	jobs     []*keyedJob
	owner    map[string]*keyedJob
	until    map[string]time.Time
}

type keyedJob struct {
	Request            // as it was last given
	state    State     // Waiting stands for Delayed too; "": it is over
	due      time.Time // zero after a failure
	started  bool
	outdated bool // a newer job took its key while it ran
	claim    *jobrun.Claim
}

func (j *keyedJob) lives() bool { return j.state == Waiting || j.state == Active }

// holder returns the living job that holds a key, or nil.
func (m *keyModel) holder(key string) *keyedJob {
	if j := m.owner[key]; j != nil && j.lives() && !(j.UniqueWhile == Waiting && j.started) {
		return j
	}
	return nil
}

func (m *keyModel) some(t *rapid.T, states ...State) *keyedJob {
	jobs := slices.DeleteFunc(slices.Clone(m.jobs), func(j *keyedJob) bool { return !slices.Contains(states, j.state) })
	if len(jobs) == 0 {
		t.Skip("there is no such job")
	}
	return jobs[rapid.IntRange(0, len(jobs)-1).Draw(t, "job")]
}

func (m *keyModel) limit(t *rapid.T) {
	m.some(t, Waiting, Active) // so the queue exists
	m.capacity = pick(t, "capacity", 0, 1, 2)
	m.ok(m.c.SetLimits(m.ctx, q, Limits{Capacity: new(m.capacity)}))
}

func (m *keyModel) isFull() bool {
	return m.capacity > 0 && len(slices.DeleteFunc(slices.Clone(m.jobs), func(j *keyedJob) bool { return !j.lives() })) >= m.capacity
}

func (m *keyModel) enqueue(t *rapid.T) {
	requests := make([]Request, rapid.IntRange(1, 3).Draw(t, "n"))
	for i := range requests {
		r := keyed(pick(t, "key", "a", "while", "b"))
		r.Payload, r.MaxAttempts, r.Priority = fmt.Append(nil, rapid.Int().Draw(t, "payload")), 100, Priority(pick(t, "priority", 5, 9))
		r.Delay, r.Retention = pick(t, "delay", 0, 0, time.Second), pick(t, "retention", 0, time.Hour)
		if !m.plain {
			r.OnDuplicate, r.UniqueFor = pick(t, "policy", DuplicateReplace, DuplicateUpdate, DuplicateRefuse), pick(t, "for", 0, 0, 2*time.Second)
			r.UniqueWhile = map[string]State{"while": Waiting}[r.Unique]
		}
		requests[i] = r
	}
	for i, got := range m.c.EnqueueMany(m.ctx, requests) {
		r, want := requests[i], Result{ID: got.ID}
		j, refuses := m.holder(r.Unique), m.plain || r.OnDuplicate == DuplicateRefuse
		switch r.ID = got.ID; {
		case j != nil && j.state == Waiting && !refuses:
			want, j.Request = Result{ID: j.ID, Replaced: true}, r
			if r.OnDuplicate == DuplicateReplace {
				j.due = m.now.Add(r.Delay)
			}
		case j != nil && refuses, m.until[r.Unique].After(m.now):
			want = Result{ID: m.owner[r.Unique].ID, Err: ErrDuplicate}
		case m.isFull():
			want.Err = ErrQueueFull
		default:
			if j != nil {
				j.outdated = true
			}
			j = &keyedJob{Request: r, state: Waiting, due: m.now.Add(r.Delay)}
			m.jobs, m.owner[r.Unique], m.until[r.Unique] = append(m.jobs, j), j, m.now.Add(r.UniqueFor)
		}
		if got.ID != want.ID || got.Replaced != want.Replaced || !errors.Is(got.Err, want.Err) {
			t.Fatalf("job %d: %+v, want %+v", i, got, want)
		}
	}
}

func (m *keyModel) fetch(t *rapid.T) {
	for _, c := range m.exchange(m.node, jobrun.Fetch{Want: pick(t, "want", 3, 1), Suspects: jobrun.Room{Free: 1 << 20, All: 1}}).Claims {
		j := m.jobs[slices.IndexFunc(m.jobs, func(j *keyedJob) bool { return j.ID == c.ID })]
		if j.state != Waiting || j.due.After(m.now) {
			t.Fatalf("claimed %+v at %v", j, m.now)
		}
		j.state, j.started, j.claim, j.due = Active, true, c, time.Time{}
	}
}

func (m *keyModel) end(t *rapid.T) {
	j := m.some(t, Active)
	j.state = pick(t, "end", Waiting, Dead, "")
	m.settle(m.node, j.claim.Settle("n", map[State]error{Waiting: RetryIn(time.Second, errBroke), Dead: Discard(errBroke)}[j.state]))
	if j.outdated && j.state == Waiting {
		j.state = ""
	}
}

func (m *keyModel) kill(t *rapid.T) {
	m.some(t, Active)
	m.reclaim(m.epoch, m.node.ID())
	m.node = m.session(m.node.ID() + "x")
	for _, j := range m.jobs {
		if j.state == Active {
			j.state = map[bool]State{false: Waiting}[j.outdated]
		}
	}
}

func (m *keyModel) retry(t *rapid.T) {
	j, want := m.some(t, Dead), ErrDuplicate
	if j.outdated {
		want = ErrWrongState
	} else if m.holder(j.Unique) == nil {
		j.state, j.started, m.owner[j.Unique], want = Waiting, false, j, nil
	}
	if err := m.c.Retry(m.ctx, q, []string{j.ID})[0].Err; !errors.Is(err, want) {
		t.Fatalf("retry: %v, want %v", err, want)
	}
}

func (m *keyModel) remove(t *rapid.T) {
	var err error
	j := m.some(t, Waiting, Active, Dead)
	if j.state == Waiting && rapid.Bool().Draw(t, "cancel") {
		_, err = m.c.Cancel(m.ctx, q, j.ID)
	} else {
		_, err = m.c.Remove(m.ctx, q, j.ID, true)
	}
	m.ok(err)
	j.state = ""
}

// edit changes payload and priority, also in a full queue. The job may first take its key to another
// kind and queue, and then brings it back.
func (m *keyModel) edit(t *rapid.T) {
	j := m.some(t, Waiting, Active, Dead)
	e := Edit{
		Payload: fmt.Append(nil, "edited ", rapid.Int().Draw(t, "payload")), Priority: Priority(pick(t, "priority", 5, 9)),
		Kind: j.Kind, Queue: q,
	}
	if there := (Edit{Kind: pick(t, "kind", j.Kind, "renamed"), Queue: pick(t, "queue", q, otherQueue)}); j.state != Active {
		_, err := m.c.Edit(m.ctx, q, j.ID, there)
		m.ok(err)
	}
	var want error
	if j.state == Active {
		want = ErrWrongState
	} else {
		j.Payload, j.Priority = e.Payload, e.Priority
	}
	if _, err := m.c.Edit(m.ctx, q, j.ID, e); !errors.Is(err, want) {
		t.Fatalf("edit: %v, want %v", err, want)
	}
}

func (m *keyModel) sweep(*rapid.T) {
	m.pass(time.Second)
	m.promote(m.epoch)
	_, err := sweepstore.Of(m.c.store).Trim(m.ctx, q, m.epoch, sweepstore.TrimCursor{})
	m.ok(err)
}

// compare reads the living jobs. One that has run may have lost its key to a newer job.
func (m *keyModel) compare(t *rapid.T) {
	rivals := map[string]int{}
	for _, j := range m.jobs {
		if !j.lives() {
			continue
		}
		r := m.record(j.ID)
		if string(r.Payload) != string(j.Payload) || r.Priority != *j.Priority || !j.due.IsZero() && (!r.DueAt.Equal(j.due) || j.due.After(m.now) != (r.State == Delayed)) {
			t.Fatalf("Redis has %+v, want %+v", r, j)
		}
		if m.plain || !j.started {
			if rivals[r.Unique]++; rivals[r.Unique] > 1 {
				t.Fatalf("two jobs have the key %s", r.Unique)
			}
		}
	}
}

func runKeyModel(t *testing.T, rt *rapid.T, edit map[string]func(string) string) {
	s := newSpace(t, sharedRedis(t), "redis-server", edit)
	defer s.rdb.Close()
	m := &keyModel{space: s, plain: rapid.Bool().Draw(rt, "plain"), node: s.session("n-1"), epoch: s.epoch("n-0"), owner: map[string]*keyedJob{}, until: map[string]time.Time{}}
	rt.Repeat(map[string]func(*rapid.T){
		"": m.compare, "enqueue": m.enqueue, "enqueue2": m.enqueue, "limit": m.limit, "fetch": m.fetch, "end": m.end, "kill": m.kill, "retry": m.retry, "remove": m.remove, "edit": m.edit, "sweep": m.sweep,
	})
	s.conserved()
	for _, j := range m.jobs {
		if j.lives() {
			_, err := s.c.Remove(s.ctx, q, j.ID, true)
			s.ok(err)
		}
	}
	m.sweep(rt)
	m.sweep(rt)
	if n := s.uniqueKeys(); n != 0 {
		rt.Fatalf("%d keys are left at the end", n)
	}
}

func TestUniqueKeysFollowTheModel(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) { runKeyModel(t, rt, nil) })
}

func TestAMissingCheckInTheReleaseOfAKeyIsFound(t *testing.T) {
	t.Parallel()
	for cut, instead := range map[string]string{"unique_field and state ~= 'delayed' and state ~= 'waiting'": "unique_field", "values[i] == owners[i] or": "true or"} {
		edit := map[string]func(string) string{"exchange": func(text string) string { return strings.Replace(text, cut, instead, 1) }}
		t.Run(instead, func(t *testing.T) {
			checkFit(t, edit)
			if !tryUntilFailure(t, 20, func(rt *rapid.T) { runKeyModel(t, rt, edit) }).failed {
				t.Errorf("the model finds nothing wrong without %q", cut)
			}
		})
	}
}
