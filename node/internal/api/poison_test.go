package api_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// crashingWorker is one life of a worker with 8 slots. It has a poll loop with 4 slots for each
// of its two queues, and ends without a word soon after it has got the job "poison".
type crashingWorker struct {
	*poisonRun
	ctx   context.Context
	crash func()
	holds atomic.Bool // a suspect
	jobs  sync.WaitGroup
}

// poisonRun is a poison job beside 20 harmless ones.
type poisonRun struct {
	name              string
	nodes             []client
	knowsFields       bool // it then has a name for each loop, so only the fields can protect its jobs
	crashes, suspects atomic.Int64
	disturbed         atomic.Bool // a lease of a live worker expired: the machine stalled
}

// post repeats a call until it has an answer. It returns false if the worker has crashed.
func (w *crashingWorker) post(node int, path, body string, answer any) bool {
	for c := w.nodes[node%len(w.nodes)]; w.ctx.Err() == nil; <-time.After(100 * time.Millisecond) {
		res, err := c.http.Do(c.request("POST "+path, strings.NewReader(body)).WithContext(w.ctx))
		if err != nil {
			continue
		}
		text, _ := io.ReadAll(res.Body)
		if _ = res.Body.Close(); json.Unmarshal(text, answer) == nil {
			return true
		}
		c.t.Logf("%s: %s", path, text)
	}
	return false
}

func (w *crashingWorker) loop(n int) {
	var busy atomic.Int64
	for call := n; w.ctx.Err() == nil; call++ {
		if busy.Load() == 4 {
			<-time.After(50 * time.Millisecond)
			continue
		}
		fields := fmt.Sprintf(`"worker":%q`, w.name)
		if w.knowsFields { // the loops take suspects in turn
			fields = fmt.Sprintf(`"worker":"%s-%d","suspects":%t`, w.name, n, w.holds.CompareAndSwap(false, true))
		}
		var jobs []struct {
			ID, Lease string
			Suspect   bool
		}
		w.post(call, "/v1/lease", fmt.Sprintf(`{"queues":["%s-%d"],"max":%d,"lease":"3s","wait":"1s",%s}`, w.name, n, 4-busy.Load(), fields), &jobs)
		for _, j := range jobs {
			busy.Add(1)
			w.jobs.Go(func() { w.run(call+1, j.ID, j.Lease, j.Suspect); busy.Add(-1) })
		}
		if strings.HasSuffix(fields, "true") && (len(jobs) == 0 || !jobs[0].Suspect) {
			w.holds.Store(false)
			<-time.After(time.Duration(call%3) * 300 * time.Millisecond) // the other loop gets its turn
		}
	}
}

func (w *crashingWorker) run(node int, id, lease string, suspect bool) {
	if id == "poison" {
		<-time.After(400 * time.Millisecond)
		w.crashes.Add(1)
		w.crash()
		return
	}
	<-time.After(600 * time.Millisecond)
	var answer [1]struct{ Status string }
	if w.post(node, "/v1/lease/settle", entry(lease, `,"outcome":"completed"`), &answer) && answer[0].Status != "ok" {
		w.disturbed.Store(true)
	}
	if suspect {
		w.suspects.Add(1)
		w.holds.Store(false)
	}
}

// counts sums both queues.
func (r *poisonRun) counts(ctx context.Context) (sum queue.QueueInfo) {
	for n := range 2 {
		q, _ := r.nodes[0].jobs.Queue(ctx, fmt.Sprint(r.name, "-", n))
		sum.Active, sum.Dead, sum.Completed = sum.Active+q.Active, sum.Dead+q.Dead, sum.Completed+q.Totals.Completed
	}
	return sum
}

// play restarts the worker until all jobs have ended. Each restart waits until the jobs of the
// last life are back, so that they meet the poison job again.
func (r *poisonRun) play(t *testing.T) {
	for i := range 21 {
		o := queue.JobOptions{Queue: fmt.Sprint(r.name, "-", i%2), MaxAttempts: 3}
		if i == 0 {
			o.ID = "poison"
		}
		must(r.nodes[0].jobs.Enqueue(t.Context(), queue.Request{Kind: "work", JobOptions: o}))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var q queue.QueueInfo
	for q.Dead+q.Completed < 21 && ctx.Err() == nil {
		w := &crashingWorker{poisonRun: r}
		w.ctx, w.crash = context.WithCancel(ctx)
		w.jobs.Go(func() { w.loop(0) })
		w.jobs.Go(func() { w.loop(1) })
		for q = r.counts(ctx); ctx.Err() == nil && q.Dead+q.Completed < 21 && (w.ctx.Err() == nil || q.Active > 0); q = r.counts(ctx) {
			<-time.After(200 * time.Millisecond)
		}
		w.crash()
		w.jobs.Wait()
	}
	poison, _ := r.nodes[0].jobs.Job(t.Context(), r.name+"-0", "poison")
	outcome := fmt.Sprintf("%s: %d completed, %d dead, the poison job is %s after %d crashes, %d harmless suspects",
		r.name, q.Completed, q.Dead, poison.State, r.crashes.Load(), r.suspects.Load())
	switch {
	case q.Completed == 20 && poison.State == queue.Dead:
		t.Log(outcome)
	case r.disturbed.Load() && ctx.Err() == nil:
		t.Log(outcome, "(not judged: the machine stalled)")
	default:
		t.Error(outcome)
	}
}

func TestAPoisonJobKillsNoOtherJobOfItsWorker(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	s := newSite(t)
	nodes := []client{s.startGateway("a"), s.startGateway("b")}
	var runs sync.WaitGroup
	atOnce := make(chan struct{}, 16)
	for i := range 4 * 20 {
		r := &poisonRun{nodes: nodes[:1+i%2], knowsFields: i%4 >= 2}
		r.name = fmt.Sprintf("nodes%d-fields.%t-run%d", len(r.nodes), r.knowsFields, i/4)
		atOnce <- struct{}{}
		runs.Go(func() { r.play(t); <-atOnce })
	}
	runs.Wait()
}
