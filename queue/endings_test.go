package queue

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// removed is how a job ends that an operator deletes.
const removed = store.Removed

// audience says for which jobs an end gets an entry in the stream ends.
type audience int

const (
	tellsNobody  audience = iota
	tellsAwaited          // jobs with Await
	tellsAll              // these, and every job while somebody listens for all ends
)

// ending is one way in which a job ends.
type ending struct {
	name     string
	from, to State
	tells    audience
	freesKey bool   // it deletes the field in unique. After the others the field stays until a trim
	counts   string // the counters that rise by one
	end      func(*endingJob)
	options  JobOptions
}

// Each job has one attempt, and a value in tries: a node without a handler had it before.
var endings = []ending{
	{"completed, short path if possible", Active, Completed, tellsAll, true, "completed", (*endingJob).complete, JobOptions{}},
	{"completed, general path", Active, Completed, tellsAll, true, "completed", (*endingJob).completeAndLeave, JobOptions{}},

	{"dead by failures", Active, Dead, tellsAll, true, "dead failed", (*endingJob).fail, JobOptions{}},
	{"dead by refusal", Active, Dead, tellsAll, true, "dead failed", (*endingJob).refuse, JobOptions{MaxAttempts: 9}},
	{"dead by a stall, reclaim", Active, Dead, tellsAll, false, "dead stalled", (*endingJob).killNode, JobOptions{}},
	{"dead by a stall, settle", Active, Dead, tellsAll, true, "dead stalled", (*endingJob).stall, JobOptions{}},
	{"dead at its claim", Waiting, Dead, tellsAll, false, "dead", (*endingJob).claimWithoutAttempts, JobOptions{}},

	{"cancelled while waiting", Waiting, Cancelled, tellsAll, false, "cancelled", (*endingJob).cancel, JobOptions{}},
	{"cancelled while waiting, priority", Waiting, Cancelled, tellsAll, false, "cancelled", (*endingJob).cancel, JobOptions{Priority: Priority(9)}},
	{"cancelled while delayed", Delayed, Cancelled, tellsAll, false, "cancelled", (*endingJob).cancel, JobOptions{}},
	{"cancelled while active, settle", Active, Cancelled, tellsAll, true, "cancelled", (*endingJob).cancelAndComplete, JobOptions{}},
	{"cancelled while active, reclaim", Active, Cancelled, tellsAll, false, "cancelled", (*endingJob).cancelAndKillNode, JobOptions{}},
	{"expired", Active, Cancelled, tellsAll, true, "expired", (*endingJob).expire, JobOptions{Expires: time.Millisecond}},

	{"removed while waiting", Waiting, removed, tellsAwaited, false, "removed", (*endingJob).remove, JobOptions{}},
	{"removed while waiting, priority", Waiting, removed, tellsAwaited, false, "removed", (*endingJob).remove, JobOptions{Priority: Priority(9)}},
	{"removed while delayed", Delayed, removed, tellsAwaited, false, "removed", (*endingJob).remove, JobOptions{}},
	{"removed while active", Active, removed, tellsAwaited, false, "removed", (*endingJob).remove, JobOptions{}},
	{"purged while waiting", Waiting, removed, tellsAwaited, false, "removed", (*endingJob).purge, JobOptions{}},
	{"purged while waiting, priority", Waiting, removed, tellsAwaited, false, "removed", (*endingJob).purge, JobOptions{Priority: Priority(9)}},
	{"purged while delayed", Delayed, removed, tellsAwaited, false, "removed", (*endingJob).purge, JobOptions{}},

	// The death of these jobs was announced, and has freed their key.
	{"removed while dead", Dead, removed, tellsNobody, true, "removed", (*endingJob).remove, JobOptions{}},
	{"purged while dead", Dead, removed, tellsNobody, true, "removed", (*endingJob).purge, JobOptions{}},
}

// jobSort says what is kept of a sort of job after each end: its place and for how long,
// its body or only the header, and its value in tries. Every dead job keeps all.
type jobSort struct {
	name                          string
	options                       JobOptions
	completed, cancelled, removed string
}

var jobSorts = []jobSort{
	{"plain", JobOptions{}, "", "", ""},
	{"chosen id", JobOptions{ID: "chosen"}, "completed 10m header", "cancelled 10m header tries", "cancelled 10m header"},
	{"retention", JobOptions{Retention: 5 * time.Minute}, "completed 5m body tries", "cancelled 5m body tries", ""},
	{"chosen id and retention", JobOptions{ID: "chosen", Retention: 5 * time.Minute}, "completed 10m body tries", "cancelled 10m body tries", "cancelled 10m header"},
	{"await", JobOptions{Await: true}, "completed 60m header", "cancelled 60m header tries", ""},
	{"await and retention", JobOptions{Await: true, Retention: 5 * time.Minute}, "completed 5m body tries", "cancelled 5m body tries", ""},
	{"unique", JobOptions{Unique: "key"}, "", "", ""},
}

// aftermath is what an end leaves in Redis.
type aftermath struct {
	kept, announced, totals, minutes string
	uniqueKeys                       int64
}

// want returns what the two tables say about one job.
func (e ending) want(sort jobSort, id string, listener bool) aftermath {
	kept := map[State]string{Completed: sort.completed, Cancelled: sort.cancelled, removed: sort.removed, Dead: "dead 0m body tries"}
	want := aftermath{kept: kept[e.to], totals: e.counts, minutes: e.counts}
	if e.tells != tellsNobody && sort.options.Await || e.tells == tellsAll && listener {
		want.announced = id + "=" + string(e.to)
	}
	if sort.options.Unique != "" && !e.freesKey {
		want.uniqueKeys = 1
	}
	return want
}

func TestEachWayToEndForEachSortOfJob(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	s := newSpace(t, sharedRedis(t), "redis-server", nil)
	for _, e := range endings {
		for _, sort := range jobSorts {
			for _, listener := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/listener=%v", e.name, sort.name, listener), func(t *testing.T) {
					s.t = t
					s.reset()
					defer s.c.Close()
					j := s.jobIn(e.from, merge([]JobOptions{{MaxAttempts: 1}, sort.options, e.options}))
					if listener {
						s.ok(s.c.store.Listen(s.ctx, q))
					}
					if got, want := j.after(e.end), e.want(sort, j.id, listener); got != want {
						t.Errorf("got  %+v\nwant %+v", got, want)
					}
					if key := sort.options.Unique; key != "" && s.add(JobOptions{Unique: key}) == j.id {
						t.Error("the job still holds its key")
					}
				})
			}
		}
	}
}

// endingJob is the only job of its space.
type endingJob struct {
	*space
	id      string
	from    State
	node    *jobrun.Session
	attempt *jobrun.Claim
}

// jobIn enqueues a job, lets a node postpone it, and takes it to a state.
func (s *space) jobIn(state State, o JobOptions) *endingJob {
	j := &endingJob{space: s, id: s.add(o), from: state, node: s.session("n-1")}
	s.settle(j.node, s.one(j.node).Unserved())
	if state != Delayed {
		s.pass(time.Second)
		s.promote(1)
	}
	if state == Active || state == Dead {
		j.attempt = s.one(j.node)
	}
	if state == Dead {
		j.refuse()
	}
	s.wantState(j.id, state)
	return j
}

// after ends the job and returns what that has left.
func (j *endingJob) after(end func(*endingJob)) aftermath {
	j.ok(j.rdb.Del(j.ctx, j.key("ends"), j.key("minutes")).Err())
	j.ok(j.rdb.HDel(j.ctx, j.key("meta"), metaFields...).Err())
	end(j)
	ends, err := j.rdb.XRange(j.ctx, j.key("ends"), "-", "+").Result()
	j.ok(err)
	totals, minutes := j.hash("meta"), map[string]string{}
	maps.DeleteFunc(totals, func(name, _ string) bool { return !slices.Contains(metaFields, name) })
	for field, n := range j.hash("minutes") {
		minutes[strings.TrimPrefix(field, fmt.Sprint(j.now.Unix()/60, " "))] = n
	}
	return aftermath{j.kept(), endsText(ends), counterText(totals), counterText(minutes), j.uniqueKeys()}
}

// counterText names the counters, with their value unless it is 1.
func counterText(counters map[string]string) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(counters)) {
		list = append(list, strings.TrimSuffix(name+"="+counters[name], "=1"))
	}
	return strings.Join(list, " ")
}

func (j *endingJob) hash(name string) map[string]string {
	h, err := j.rdb.HGetAll(j.ctx, j.key(name)).Result()
	j.ok(err)
	return h
}

// kept names all that Redis has of the job, as jobSorts does.
func (j *endingJob) kept() string {
	var parts []string
	if j.waiting() != "" {
		parts = append(parts, "waiting")
	}
	for _, place := range store.SortedSets[1:] {
		if score, err := j.rdb.ZScore(j.ctx, j.key(place), j.id).Result(); err == nil {
			parts = append(parts, fmt.Sprintf("%s %vm", place, time.UnixMilli(int64(score)).Sub(j.now).Minutes()))
		}
	}
	if body := j.hash("jobs")[j.id]; strings.HasSuffix(body, "\n") {
		parts = append(parts, "header")
	} else if body != "" {
		parts = append(parts, "body")
	}
	for _, name := range []string{"tries", "active", "cancels"} {
		if j.rdb.Exists(j.ctx, j.key(name)).Val() == 1 {
			parts = append(parts, name)
		}
	}
	return strings.Join(parts, " ")
}

func (j *endingJob) complete() { j.settle(j.node, j.attempt.Settle("n", nil)) }
func (j *endingJob) fail()     { j.settle(j.node, j.attempt.Settle("n", errBroke)) }
func (j *endingJob) refuse()   { j.settle(j.node, j.attempt.Settle("n", Discard(errBroke))) }
func (j *endingJob) stall()    { j.settle(j.node, j.attempt.Stalled("n", errBroke)) }
func (j *endingJob) expire()   { j.settle(j.node, j.attempt.Expired("n")) }

// completeAndLeave sends the result with the last call of the session, which never takes the short path.
func (j *endingJob) completeAndLeave() {
	j.exchange(j.node, jobrun.Fetch{Settle: []*jobrun.Result{j.attempt.Settle("n", nil)}, Bye: true})
}

func (j *endingJob) killNode() { j.reclaim(1, j.node.ID()) }

func (j *endingJob) claimWithoutAttempts() {
	j.ok(j.rdb.HSet(j.ctx, j.key("tries"), j.id, "1 0 0 1").Err())
	j.claim(j.node, 1)
}

func (j *endingJob) cancel() {
	_, err := j.c.Cancel(j.ctx, q, j.id)
	j.ok(err)
}

func (j *endingJob) cancelAndComplete() { j.cancel(); j.complete() }
func (j *endingJob) cancelAndKillNode() { j.cancel(); j.killNode() }

func (j *endingJob) remove() {
	_, err := j.c.Remove(j.ctx, q, j.id, true)
	j.ok(err)
}

func (j *endingJob) purge() {
	for _, err := range j.c.Purge(j.ctx, q, j.from) {
		j.ok(err)
	}
}
