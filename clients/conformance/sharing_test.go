package conformance

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const callers = 30

// numbered returns a job for each caller.
func numbered() (jobs []object) {
	for n := range callers {
		jobs = append(jobs, object{"kind": "typed", "payload": object{"n": n}})
	}
	return jobs
}

// slowly delays a handler of the proxy, so that further enqueues begin while a call is under way.
func slowly(handler func(*exchange)) func(*exchange) {
	return func(x *exchange) {
		time.Sleep(pause / 2)
		handler(x)
	}
}

// wantOwnJobs checks that each caller but the excepted ones has got the id of its own job.
func (s *site) wantOwnJobs(a line, jobs []object, except ...int) {
	s.Helper()
	if len(a.Outcomes) != len(jobs) {
		s.Fatalf("%s, want %d outcomes", a, len(jobs))
	}
	for i, o := range a.Outcomes {
		if slices.Contains(except, i) {
			continue
		}
		if o.Error != "" {
			s.Fatalf("caller %d has got %+v", i, o)
		}
		if r := s.job(o.ID); !sameJSON(r.Payload, jobs[i]["payload"]) {
			s.Errorf("caller %d has got the job with the payload %s", i, r.Payload)
		}
	}
}

func TestRow28ConcurrentEnqueuesShareARequest(t *testing.T) {
	each(t, func(s *site) {
		c, jobs := s.client(nil), numbered()
		bad := map[int]object{10: {"kind": "echo", "id": "taken"}, 20: {"kind": "echo", "id": "a", "unique": "a"}}
		c.enqueue(bad[10])
		if len(s.proxy.all(routeMany)) > 0 {
			s.Error("a lone enqueue has used the route for many jobs")
		}
		for i, job := range bad {
			jobs[i] = job
		}
		s.proxy.handle(slowly((*exchange).pass))
		a := c.do("enqueue_each", object{"jobs": jobs})
		s.wantOwnJobs(a, jobs, 10, 20)
		if calls := len(s.proxy.all(routeEnqueue)) + len(s.proxy.all(routeMany)); calls > callers/2 {
			s.Errorf("%d callers have made %d calls", callers, calls)
		}
		for i, job := range bad {
			if alone := c.wantError("", "enqueue", object{"job": job}); a.Outcomes[i].Class != alone.Error {
				s.Errorf("caller %d has got %+v, and alone %s", i, a.Outcomes[i], alone)
			}
		}
		s.wantEnqueued(1 + callers - len(bad))
	})
}

func TestRow28ASharedRequestIsRepeatedWithTheKeyOfEachJob(t *testing.T) {
	each(t, func(s *site) {
		c, jobs := s.client(nil), numbered()
		for i, fault := range []func(*exchange){(*exchange).lose, (*exchange).cut} {
			var broken atomic.Bool
			s.proxy.handle(slowly(func(x *exchange) {
				if x.route == routeMany && broken.CompareAndSwap(false, true) {
					fault(x)
				}
				x.pass()
			}))
			s.wantOwnJobs(c.do("enqueue_each", object{"jobs": jobs}), jobs)
			s.wantEnqueued((i + 1) * callers)
			if !broken.Load() {
				s.Error("no request was shared")
			}
		}
	})
}

func TestRow28WithoutAnAnswerEachCallerLearnsItsOwnKey(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		jobs := numbered()
		s.proxy.handle(slowly((*exchange).lose))
		a := s.client(object{"retry_ms": 3000}).do("enqueue_each", object{"jobs": jobs})
		s.eventually("the end of all calls", func() bool {
			return !slices.ContainsFunc(slices.Concat(s.proxy.all(routeEnqueue), s.proxy.all(routeMany)), isOpen)
		})
		unknown := 0
		for i, o := range a.Outcomes {
			if o.Class == "Unavailable" { // its time was over before its turn
				continue
			}
			if o.Class != "OutcomeUnknown" || o.Key == "" {
				s.Fatalf("caller %d has got %+v, want OutcomeUnknown with a key", i, o)
			}
			unknown++
			line := object{"queue": s.queue, "kind": jobs[i]["kind"], "payload": jobs[i]["payload"], "idempotency_key": o.Key}
			s.cluster.call(s.T, routeMany, encode(line))
		}
		s.wantEnqueued(unknown)
	})
}
