package conformance

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// leasedAt returns the node that gave a worker the lease of a running job.
func (s *site) leasedAt(id string) int {
	s.Helper()
	lease := s.lastLease(id)
	return s.proxy.await("the lease", routePoll, func(c call) bool { return strings.Contains(c.answer, lease) }).node
}

func TestALongJobOutlivesItsNode(t *testing.T) {
	testkit.Slow(t)
	eachOn(t, ownCluster, func(s *site) {
		length := 15 * time.Second // over a lease
		if os.Getenv("KELPIE_TEST_LONG") != "" {
			length = time.Minute
		}
		w, g := s.defaultWorker(3), s.newGate()
		start := func() string {
			id := s.enqueue("sleep", object{"ms": length.Milliseconds(), "until": g}, oneAttempt)
			w.await("start", id)
			return id
		}
		first := start()
		killed := s.leasedAt(first)
		s.cluster.kill(killed)
		s.eventually("the death of the node", func() bool {
			lost, err := nodestore.Of(s.cluster.client).LostNodes(s.Context())
			s.check(err)
			return slices.ContainsFunc(lost, func(n nodestore.LostNode) bool { return n.Name == nodeName(killed) })
		})
		s.cluster.start(s.T, killed)

		second := start()
		for i := range nodes {
			s.cluster.stop(s.T, i)
			s.cluster.start(s.T, i)
		}
		s.awaitHeartbeats(s.lastLease(second), 3)
		s.open(g)
		s.wantOneRun(w, first)
		s.wantOneRun(w, second)
	})
}

func TestTimesOfRecoveryAfterAKilledWorker(t *testing.T) {
	testkit.Slow(t)
	testkit.Timed(t)
	runEach(t, languages, sharedCluster, func(s *site) {
		w := s.defaultWorker(1)
		id, _ := s.running(w, "sleep")
		next := s.defaultWorker(1)
		s.wantWorking()
		from := time.Now() // a kill just after a heartbeat is the worst case
		s.proxy.await("a heartbeat", routeHeartbeat, func(c call) bool { return c.at.After(from) && c.ended })
		w.signal(syscall.SIGKILL)
		killed := time.Now()
		took := next.await("start", id).at.Sub(killed)
		s.Logf("the job runs again %v after the kill", took.Round(10*time.Millisecond))
		if testkit.TooSlow(took, 12*time.Second) {
			s.Error("want at most 12 s")
		}
	})
}

// crowd is a client and a worker of each language, on one queue.
type crowd struct {
	*site
	clients, workers []*driver
	killed           []*driver
	accepted         []string
}

const crowdSlots = 16 // of each worker

// busyNode returns the node that has got the last settle call.
func (c *crowd) busyNode() int {
	calls := c.proxy.all(routeSettle)
	return calls[len(calls)-1].node
}

func (c *crowd) killWorker(i int) {
	w := c.workers[i%len(c.workers)]
	seen := len(w.output())
	w.awaitOutput("a job in the worker", func() bool { return len(w.output()) > seen || c.counts().Waiting == 0 })
	w.signal(syscall.SIGKILL)
	c.killed = append(c.killed, w)
	c.workers[i%len(c.workers)] = w.site.defaultWorker(crowdSlots)
}

// round enqueues n jobs, and calls strike when the workers are busy with them.
func (c *crowd) round(n int, strike func()) {
	const batch = 50
	jobs := slices.Repeat([]object{{"kind": "sleep", "payload": object{"ms": 30}, "max_attempts": 20, "keep_result": true}}, batch)
	before := c.counts().Totals.Completed
	send := func() {
		for i := range n / 2 / batch {
			c.clients[i%len(c.clients)].send("enqueue_many", object{"jobs": jobs})
		}
	}
	send()
	c.eventually("busy workers", func() bool { return c.counts().Totals.Completed >= before+batch })
	send() // the fault also hits enqueues
	strike()
	for i := range n / batch {
		a := c.clients[i%(n/2/batch)%len(c.clients)].answer()
		if len(a.IDs) != batch {
			c.Fatalf("%.500s, want %d ids", a, batch)
		}
		c.accepted = append(c.accepted, a.IDs...)
	}
	c.eventually("an empty queue", func() bool { return c.counts().Waiting == 0 })
}

func TestTenThousandJobsSurviveFaults(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	all := installed()
	c := &crowd{site: newSite(t, ownCluster(t), all[0])}
	c.check(store.Of(c.cluster.client).Register(c.Context(), c.queue))
	c.check(logstore.Of(c.cluster.client).KeepLog(c.Context(), c.queue, true))
	for _, l := range all {
		c.clients = append(c.clients, c.in(l).client(object{"request_ms": nil}))
		c.workers = append(c.workers, c.in(l).defaultWorker(crowdSlots))
	}
	killNode := func() { i := c.busyNode(); c.cluster.kill(i); c.cluster.start(t, i) }
	for _, strike := range []func(){
		killNode,
		func() { c.killWorker(0) },
		func() {
			c.cluster.redis.Kill()
			time.Sleep(2 * time.Second)
			c.check(c.cluster.redis.Restart(c.Context()))
		},
		func() { c.killWorker(1) },
		func() {
			n := c.cluster.nodes[c.busyNode()].Child
			n.Pause()
			time.Sleep(5 * time.Second) // clients give up on it after 3 s
			n.Resume()
		},
		func() { c.killWorker(2); killNode() },
		func() { i := c.busyNode(); c.cluster.stop(t, i); c.cluster.start(t, i) },
		func() { c.proxy.breakNext(10, (*exchange).lose) },
		killNode,
		func() { c.proxy.breakNext(10, (*exchange).cut) },
	} {
		c.round(1000, strike)
	}
	c.eventually("the end of all jobs", func() bool {
		q := c.counts()
		return q.Waiting+q.Delayed+q.Active == 0
	})
	c.judge()
}

// judge checks that each accepted job has completed once, with the result of that attempt.
func (c *crowd) judge() {
	totals := c.counts().Totals
	if n := int64(len(c.accepted)); totals.Enqueued != n || totals.Completed != n || totals.Stalled == 0 {
		c.Errorf("%d jobs were accepted; want as many enqueued and completed, and some stalls: %+v", n, totals)
	}
	started, runs := map[int64]string{}, map[string]int{}
	for _, w := range slices.Concat(c.workers, c.killed) {
		for _, l := range w.output() {
			if l.Event != "start" {
				continue
			}
			if started[l.Fence] != "" {
				c.Errorf("an attempt has started twice: %s", l)
			}
			started[l.Fence] = l.ID
			runs[w.site.language.name]++
		}
	}
	completions := c.completions()
	for _, id := range c.accepted {
		r, fences := c.job(id), completions[id]
		if len(fences) != 1 || started[fences[0]] != id || r.State != queue.Completed || !sameJSON(r.Result, fences[0]) {
			c.Fatalf("job %s is %s with the result %s, and was completed under the fences %v", id, r.State, r.Result, fences)
		}
		delete(completions, id) // no id may be accepted twice
	}
	if len(runs) != len(c.workers) {
		c.Errorf("only these workers ran jobs: %v", runs)
	}
	c.Logf("%d jobs completed once each; runs %v, %d stalls, %d refused results", len(c.accepted), runs, totals.Stalled, totals.Stale)
}

// completions reads from the log of the queue under which fences each job was completed.
func (c *crowd) completions() map[string][]int64 {
	log, err := logstore.Of(c.cluster.client).ReadLog(c.Context(), c.queue, 0, 1<<20)
	c.check(err)
	fences := map[string][]int64{}
	for _, entry := range log {
		for _, m := range entry.Moves {
			if m.What == "settle" && m.To == queue.Completed {
				fences[m.ID] = append(fences[m.ID], m.Fence)
			}
		}
	}
	return fences
}
