package conformance

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

var anyJob = object{"kind": "echo", "payload": object{"value": secret}}

// refusingURL returns an address that refuses connections. No other server can take its port.
func (s *site) refusingURL() string {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	syscall.CloseOnExec(fd)
	syscall.ForkLock.RUnlock()
	s.check(err)
	s.Cleanup(func() { s.check(syscall.Close(fd)) })
	s.check(syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	address, err := syscall.Getsockname(fd)
	s.check(err)
	return fmt.Sprint("http://127.0.0.1:", address.(*syscall.SockaddrInet4).Port)
}

// breakTwoNodes gives all calls at the next two nodes that are called to a fault.
func (p *proxy) breakTwoNodes(fault func(*exchange)) {
	var broken []int
	p.breakIf(func(c call) bool {
		if len(broken) < 2 && !slices.Contains(broken, c.node) {
			broken = append(broken, c.node)
		}
		return slices.Contains(broken, c.node)
	}, fault)
}

// nodeFaults are the answers after which a client tries the next node. A client that obeys their
// Retry-After before it has tried all nodes fails the test.
var nodeFaults = map[string]func(*exchange){
	"a closed connection": (*exchange).drop,
	"429":                 problem(429, "too-many-requests", time.Hour),
	"500":                 problem(500, "internal", time.Hour),
	"503":                 problem(503, "draining", time.Hour),
	"502 with HTML":       page(502),
	"200 with HTML":       page(200),
}

func TestRow01AClientTriesTheNextNode(t *testing.T) {
	each(t, func(s *site) {
		c := s.client(nil)
		for name, fault := range nodeFaults {
			from := time.Now()
			s.proxy.breakTwoNodes(fault)
			s.job(c.enqueue(anyJob))
			// A client may repeat a call once if its kept connection was closed.
			calls := slices.CompactFunc(s.proxy.calls(routeEnqueue, from), func(a, b call) bool { return a.node == b.node })
			if len(calls) != nodes {
				s.Errorf("after %s the client has called %d nodes, want %d", name, len(calls), nodes)
			}
		}
		s.proxy.breakTwoNodes((*exchange).hang)
		s.job(s.client(object{"request_ms": 1000}).enqueue(anyJob))
		s.proxy.heal()
		s.job(s.client(object{"api": s.refusingURL() + "," + s.refusingURL() + "," + s.proxy.urls[0]}).enqueue(anyJob))
		s.wantEnqueued(len(nodeFaults) + 2)
	})
}

func TestRow01AClientWaitsAfterAFullRound(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c := s.client(nil)
		s.job(c.enqueue(anyJob)) // the start of the program is no wait
		for _, retryAfter := range []time.Duration{0, 3 * time.Second} {
			from := time.Now()
			s.proxy.breakNext(nodes, problem(503, "unavailable", retryAfter))
			s.job(c.enqueue(anyJob))
			calls := s.proxy.calls(routeEnqueue, from)
			// Jitter may halve the wait, and the time of a slow round counts as a part of it.
			least := max(retryAfter, time.Second) / 2
			if waited := calls[nodes].at.Sub(from); waited < least {
				s.Errorf("with Retry-After %v the client has waited %v, want at least %v", retryAfter, waited, least)
			}
		}
	})
}

// wantOneKey checks that a call was repeated with its Idempotency-Key, and returns that.
func (s *site) wantOneKey(route string, from time.Time) string {
	s.Helper()
	calls := s.proxy.calls(route, from)
	if len(calls) < 2 {
		s.Fatalf("%d calls, want a repeat", len(calls))
	}
	for _, c := range calls {
		if c.key == "" || c.key != calls[0].key || c.body != calls[0].body {
			s.Errorf("the key %q with %s follows the key %q with %s", c.key, c.body, calls[0].key, calls[0].body)
		}
	}
	return calls[0].key
}

func TestRow02ALostEnqueueIsRepeatedWithItsKey(t *testing.T) {
	each(t, func(s *site) {
		c := s.client(nil)
		unknown := func(x *exchange) { x.forward(); problem(504, "outcome-unknown", 0)(x) }
		for i, fault := range []func(*exchange){(*exchange).lose, (*exchange).cut, unknown} {
			from := time.Now()
			s.proxy.breakNext(2, fault)
			s.job(c.enqueue(anyJob))
			s.wantOneKey(routeEnqueue, from)
			s.wantEnqueued(i + 1)
		}
	})
}

func TestRow02AClientGivesUpAndSaysWhatItKnows(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		command := object{"job": anyJob}
		c := s.client(object{"retry_ms": 6000})
		s.proxy.handle(problem(503, "unavailable", time.Hour))
		c.wantError("Unavailable", "enqueue", command)

		// A later refusal says nothing about the first call.
		from := time.Now()
		s.proxy.handle(func(x *exchange) {
			if x.at.Equal(s.proxy.calls(routeEnqueue, from)[0].at) {
				x.lose()
			}
			problem(503, "unavailable", 0)(x)
		})
		a := c.wantError("OutcomeUnknown", "enqueue", command)
		if key := s.proxy.calls(routeEnqueue, from)[0].key; a.Key != key || key == "" {
			s.Errorf("the error has the key %q, want %q", a.Key, key)
		}
		s.client(object{"retry_ms": 6000, "api": s.refusingURL()}).wantError("Unavailable", "enqueue", command)
	})
}

func TestRow03ARepeatWithAnIDOrAUniqueKeySucceeds(t *testing.T) {
	each(t, func(s *site) {
		c := s.client(nil)
		withID := object{"kind": "echo", "id": "order-1"}
		s.proxy.breakNext(1, (*exchange).lose)
		if id := c.enqueue(withID); id != "order-1" {
			s.Errorf("the id is %q, want order-1", id)
		}
		if a := c.wantError("", "enqueue", object{"job": withID}); a.Status != 409 {
			s.Errorf("a second job with the id: %s, want the status 409", a)
		}

		from := time.Now()
		s.proxy.handle(func(x *exchange) {
			x.r.Header.Del("Idempotency-Key") // so the repeat meets the unique key
			if len(s.proxy.calls(routeEnqueue, from)) == 1 {
				x.lose()
			}
			x.pass()
		})
		if r := s.job(c.enqueue(object{"kind": "echo", "unique": "cat"})); r.Unique != "cat" {
			s.Errorf("the unique key is %q, want cat", r.Unique)
		}
		s.wantEnqueued(2)
	})
}

func TestRow04ManyJobsHaveAnOutcomeEach(t *testing.T) {
	each(t, func(s *site) {
		taken := s.enqueue("echo", nil, queue.JobOptions{ID: "taken"})
		a := s.client(nil).wantError("", "enqueue_many", object{"jobs": []object{anyJob, {"kind": "echo", "id": taken}, anyJob}})
		if len(a.Outcomes) != 3 || a.Outcomes[0].Error != "" || a.Outcomes[1].Error == "" || a.Outcomes[2].Error != "" {
			s.Fatalf("%s, want that only the second job fails", a)
		}
		s.job(a.Outcomes[0].ID)
		s.job(a.Outcomes[2].ID)
		s.wantEnqueued(3)
	})
}

func TestRow04ACutBatchIsRepeatedWithItsKey(t *testing.T) {
	each(t, func(s *site) {
		c := s.client(nil)
		var jobs []object
		for n := range 5 {
			jobs = append(jobs, object{"kind": "typed", "payload": object{"n": n}})
		}
		noTotals := func(x *exchange) { // HTTP sees a complete answer
			x.forward()
			x.send(strings.TrimSuffix(x.answer[:strings.LastIndex(x.answer, `"stored"`)], "{"))
		}
		for i, fault := range []func(*exchange){(*exchange).lose, (*exchange).cut, noTotals} {
			from := time.Now()
			s.proxy.breakNext(1, fault)
			ids := c.do("enqueue_many", object{"jobs": jobs}).IDs
			if len(ids) != len(jobs) {
				s.Fatalf("%d ids for %d jobs", len(ids), len(jobs))
			}
			for n, id := range ids {
				if r := s.job(id); !sameJSON(r.Payload, jobs[n]["payload"]) {
					s.Errorf("id %d belongs to the payload %s", n, r.Payload)
				}
			}
			s.wantOneKey(routeMany, from)
			s.wantEnqueued((i + 1) * len(jobs))
		}
	})
}

func TestRow05ARefusalIsATypedError(t *testing.T) {
	each(t, func(s *site) {
		c := s.client(nil)
		classes := map[string]bool{}
		for _, tt := range []struct {
			status int
			client *driver
			job    object
		}{
			{401, s.client(object{"token": "klp_" + secret}), anyJob},
			{403, s.client(object{"token": s.cluster.outsider}), anyJob},
			{413, c, object{"kind": "echo", "payload": object{"value": strings.Repeat("x", 1<<20)}}},
			{422, c, object{"kind": "echo", "id": "a", "unique": "a"}},
		} {
			from := time.Now()
			a := tt.client.wantError("", "enqueue", object{"job": tt.job})
			calls := s.proxy.calls(routeEnqueue, from)
			if len(calls) == 0 || len(calls) > nodes || a.Status != tt.status || a.Detail == "" || !strings.Contains(calls[0].answer, encode(a.Detail)[:10]) {
				s.Errorf("%s after %d calls, want the status %d with the node's detail, and no second round", a, len(calls), tt.status)
			}
			classes[a.Error] = true
		}
		if len(classes) < 2 {
			s.Errorf("all refusals have the class %v", classes)
		}
	})
}

func TestRow17AWaitGoesOnAtAnotherNode(t *testing.T) {
	testkit.Slow(t)
	eachOn(t, ownCluster, func(s *site) {
		c := s.client(nil)
		id := c.enqueue(object{"kind": "echo", "payload": object{"value": 7}, "keep_result": true})
		c.send("result", object{"id": id, "timeout_ms": 300_000})
		waitsAt := func(other int) int {
			return s.proxy.await("a call that waits", routeJob, func(c call) bool {
				return isOpen(c) && c.node != other && time.Since(c.at) > 200*time.Millisecond
			}).node
		}
		first := waitsAt(-1)
		s.cluster.stop(s.T, first)
		s.cluster.kill(waitsAt(first))
		s.worker(nil)
		if a := c.answer(); a.Error != "" || !sameJSON(a.Result, 7) {
			s.Errorf("%s, want the result 7", a)
		}
	})
}

func TestRow17AJobThatIsGoneIsNoSuccess(t *testing.T) {
	each(t, func(s *site) {
		c := s.client(nil)
		id := c.enqueue(object{"kind": "echo", "keep_result": true})
		c.send("result", object{"id": id, "timeout_ms": 300_000})
		s.proxy.await("a call that waits", routeJob, isOpen)
		_, err := s.cluster.client.Remove(s.Context(), s.queue, id, false)
		s.check(err)
		if a := c.answer(); a.Error != "JobGone" {
			s.Errorf("%s, want JobGone", a)
		}
		c.wantError("JobGone", "result", object{"id": "unknown", "timeout_ms": 300_000})
	})
}
