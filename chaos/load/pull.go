package load

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// Some scenarios run their jobs in pull workers, which lease jobs from the nodes over HTTP. This is such a worker,
// written for the test. It runs the same handler as the nodes, and also records in the ledger how each result was
// answered. It sends each call to a random node, and it sends a result even after it has lost the lease, so that
// the judge can check that Kelpie refuses that result.
//
// With Settings.PullAhead the worker also prefetches: it asks for jobs "ahead", for which no slot is free yet. It
// gives such a job back if no slot becomes free within 100 ms.

// TokenVariable is the environment variable with the token of a pull worker.
const TokenVariable = "CHAOS_TOKEN"

const pollPath = "/v1/lease"

// pullPause is the wait after a failed call, and for a free slot.
const pullPause = 10 * time.Millisecond

// longestAhead is how long a job may wait for a slot.
const longestAhead = 100 * time.Millisecond

// puller is the state of a pull worker. It uses none of the API's types, so it sees only what goes over HTTP.
type puller struct {
	worker   *Worker
	settings history.Settings
	nodes    []string
	client   *http.Client
	stop     context.Context // ends with SIGTERM
	fail     context.CancelCauseFunc
}

// leased is a job in the answer of POST /v1/lease.
type leased struct {
	ID, Queue, Lease string
	Attempt          int
	Fence            int64
	Deadline         time.Time
	Payload          json.RawMessage
}

// Pull leases and runs the jobs of the run in dir, until the context "stop" ends or a node gives an answer that no
// fault explains. Each call goes to a random one of the nodes, which are given as "NAME=URL".
//
// When "stop" ends, the worker waits for its open polls, gives back the jobs that have not started, and finishes
// the others.
func Pull(stop context.Context, dir, name string, nodes []string) error {
	var run history.Run
	if err := history.Load(filepath.Join(dir, history.RunFile), &run); err != nil {
		return err
	}
	w, err := Open(dir, name, nil)
	if err != nil {
		return err
	}
	s := run.Settings
	transport := &http.Transport{MaxIdleConnsPerHost: s.Workers + s.PullAhead*len(s.Queues)}
	defer transport.CloseIdleConnections()
	ctx, fail := context.WithCancelCause(context.WithoutCancel(stop))
	defer fail(nil)
	p := &puller{worker: w, settings: s, nodes: nodes, client: &http.Client{Transport: transport}, stop: stop, fail: fail}
	if s.PullQueue != "" {
		s.Queues, p.client.Timeout = []string{s.PullQueue}, 4*time.Second // the machine of a node may be silent
	}
	if s.PullAhead == 0 {
		p.serve(ctx, s.Queues, s.Workers)
	} else {
		var loops sync.WaitGroup
		for _, name := range s.Queues {
			loops.Go(func() { p.serve(ctx, []string{name}, max(s.Workers/len(s.Queues), 1)) })
		}
		loops.Wait()
	}
	return errors.Join(context.Cause(ctx), w.Close())
}

// serve leases jobs of some queues, and runs n of them at a time.
func (p *puller) serve(ctx context.Context, queues []string, n int) {
	var running sync.WaitGroup
	defer running.Wait()
	var held atomic.Int64 // jobs that have a slot or wait for one
	slots := make(chan struct{}, n)
	for ctx.Err() == nil && p.stop.Err() == nil {
		room := min(n+p.settings.PullAhead-int(held.Load()), 100)
		free := max(room-p.settings.PullAhead, 0)
		jobs, node := p.poll(ctx, queues, free, room-free)
		if len(jobs) == 0 {
			_ = history.Sleep(ctx, pullPause)
		}
		held.Add(int64(len(jobs)))
		for i, l := range jobs {
			if i < free {
				slots <- struct{}{}
			}
			running.Go(func() {
				defer held.Add(-1)
				job, m := p.read(l, node)
				if i >= free && !p.awaitSlot(slots, m) {
					p.giveBack(ctx, l, m)
					return
				}
				defer func() { <-slots }()
				if p.stop.Err() != nil {
					p.giveBack(ctx, l, m)
					return
				}
				p.run(ctx, l, job, m)
			})
		}
	}
}

// poll asks for "free" jobs that can start at once, and for "ahead" more that will wait for a slot. It returns the
// jobs and the node that leased them.
func (p *puller) poll(ctx context.Context, queues []string, free, ahead int) (jobs []leased, node string) {
	if free+ahead == 0 {
		return nil, ""
	}
	request := map[string]any{
		"queues": queues, "kinds": []string{Kind.Name()}, "max": free + ahead, "wait": "2s",
		"lease": p.settings.PullLease.String(), "worker": p.worker.node,
	}
	if p.settings.PullDurable {
		request["durable"] = true
	}
	if ahead > 0 {
		request["ahead"] = ahead
	}
	node, _ = p.call(ctx, pollPath, request, &jobs)
	return jobs, node
}

// read returns the job of a lease, and what its lines in the ledger have in common.
func (p *puller) read(l leased, node string) (*queue.Job[[]byte], history.Mark) {
	job := &queue.Job[[]byte]{In: l.Payload}
	job.ID, job.Queue, job.Attempt, job.Fence = l.ID, l.Queue, l.Attempt, l.Fence
	m := markOf(job, node)
	m.Worker = p.worker.node
	return job, m
}

// awaitSlot waits for a slot for a prefetched job, and takes it. It returns false if the job must be given back.
func (p *puller) awaitSlot(slots chan struct{}, m history.Mark) bool {
	deadline := time.Now().Add(longestAhead)
	p.note(history.HeldAhead, m)
	select {
	case slots <- struct{}{}:
		if time.Now().Before(deadline) { // if the process was frozen, the slot may come after the deadline
			return true
		}
		<-slots
	case <-time.After(time.Until(deadline)):
	case <-p.stop.Done():
	}
	return false
}

// giveBack releases a job that has not started.
func (p *puller) giveBack(ctx context.Context, l leased, m history.Mark) {
	_, settled := p.keep(ctx, l.Lease)
	defer settled()
	p.note(history.GivenBack, m)
	p.settle(ctx, m, map[string]any{"lease": l.Lease, "outcome": "released"})
}

func (p *puller) note(event string, m history.Mark) {
	m.T, m.E = history.Now(), event
	if err := p.worker.ledger.Write(m); err != nil {
		p.fail(err)
	}
}

// outcomes maps the outcomes of the handler to those of the API.
var outcomes = map[string]string{
	string(OK): "completed", string(Fail): "failed", string(Discard): "dead", string(Snooze): "snoozed", cut: "released",
}

// run runs and settles a job. It sends the result also if the lease is lost, so that Kelpie
// must refuse it.
func (p *puller) run(ctx context.Context, l leased, job *queue.Job[[]byte], m history.Mark) {
	kept, settled := p.keep(ctx, l.Lease)
	defer settled()
	attempt, cancel := context.WithDeadlineCause(kept, l.Deadline, queue.ErrTimeout)
	outcome, err := p.worker.handle(attempt, job, m, &leaseSaver{puller: p, lease: l.Lease, alive: ctx})
	cancel()

	if outcome == cut && errors.Is(context.Cause(attempt), queue.ErrTimeout) {
		outcome = string(Fail)
	}
	task, _ := Verify(job.In) // the handler has read it
	result := map[string]any{"lease": l.Lease, "outcome": outcomes[outcome]}
	switch Act(outcome) {
	case OK:
		result["result"] = l.Fence
	case Fail, Discard:
		result["error"] = err.Error()
	case Snooze:
		result["after"] = task.Nap.String()
	}
	if errors.Is(err, errWaits) {
		result["after"], result["signal"] = task.Wait.String(), signalName
	}
	if errors.Is(err, queue.ErrMove) {
		result["interrupted"] = true
	}
	if task.Hold > 0 {
		result["hold_group"] = task.Hold.String()
	}
	p.settle(ctx, m, result)
}

// settle sends a result, and writes the answer to the ledger.
func (p *puller) settle(ctx context.Context, m history.Mark, result map[string]any) {
	var answer [1]struct{ Status string }
	if m.Via, m.Again = p.call(ctx, "/v1/lease/settle", []any{result}, &answer); m.Via != "" {
		m.Outcome, m.Status = fmt.Sprint(result["outcome"]), answer[0].Status
		p.note(history.Answer, m)
	}
}

// keep sends heartbeats for a lease until the returned function "settled" is called. They must go on while the
// result is sent, because on a busy machine that may take longer than the lease. The returned context ends when the
// handler must stop.
func (p *puller) keep(ctx context.Context, lease string) (kept context.Context, settled func()) {
	kept, stop := context.WithCancelCause(ctx)
	var beating sync.WaitGroup
	beating.Go(func() { stop(p.heartbeats(kept, lease)) })
	return kept, func() { stop(nil); beating.Wait() }
}

// heartbeats keeps a lease until ctx ends, and returns why the handler must stop.
func (p *puller) heartbeats(ctx context.Context, lease string) error {
	for history.Sleep(ctx, p.settings.PullLease/6) == nil {
		var answer [1]struct{ Status string }
		p.call(ctx, "/v1/lease/heartbeat", []any{map[string]any{"lease": lease}}, &answer)
		switch answer[0].Status {
		case "cancelled":
			return queue.ErrCancelled
		case "lost":
			return errors.New("lease lost")
		}
	}
	return context.Cause(ctx)
}

// call repeats a request until a node answers it, and returns that node, or "" if ctx has ended.
// again reports whether an earlier request may have arrived.
func (p *puller) call(ctx context.Context, path string, request, answer any) (via string, again bool) {
	body, _ := json.Marshal(request) // strings and numbers cannot fail
	for ctx.Err() == nil {
		node, url, _ := strings.Cut(p.nodes[rand.IntN(len(p.nodes))], "=")
		sent := history.Now()
		status, text, err := p.post(ctx, url+path, body)
		if path == pollPath && os.IsTimeout(err) { // the node may have leased jobs all the same
			p.note("timeout", history.Mark{Node: node, Worker: p.worker.node, PID: os.Getpid(), Sent: sent})
		}
		switch {
		case err != nil, status > http.StatusInternalServerError, status == http.StatusTooManyRequests:
			again = again || !errors.Is(err, syscall.ECONNREFUSED)
			_ = history.Sleep(ctx, pullPause)
		case (status == http.StatusOK || status == http.StatusConflict) && json.Unmarshal(text, answer) == nil:
			return node, again
		default:
			p.fail(fmt.Errorf("%s answered POST %s with status %d: %s", node, path, status, text))
		}
	}
	return "", again
}

func (p *puller) post(ctx context.Context, url string, body []byte) (status int, text []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", "Bearer "+os.Getenv(TokenVariable))
	response, err := p.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	return response.StatusCode, text, err
}
