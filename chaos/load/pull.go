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

// TokenVariable is the environment variable with the token of a pull worker.
const TokenVariable = "CHAOS_TOKEN"

// pullPause is the wait after a failed call, and for a free slot.
const pullPause = 10 * time.Millisecond

// puller is a pull worker. It shares no code with the API.
type puller struct {
	worker   *Worker
	settings history.Settings
	nodes    []string
	client   *http.Client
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

// Pull leases and runs the jobs of the run in dir, until ctx ends or a node gives an answer
// that no fault explains. Each call goes to a random one of nodes, which are "NAME=URL".
func Pull(ctx context.Context, dir, name string, nodes []string) error {
	var run history.Run
	if err := history.Load(filepath.Join(dir, history.RunFile), &run); err != nil {
		return err
	}
	w, err := Open(dir, name, nil)
	if err != nil {
		return err
	}
	s := run.Settings
	p := &puller{worker: w, settings: s, nodes: nodes, client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: s.Workers}}}
	defer p.client.CloseIdleConnections()
	ctx, p.fail = context.WithCancelCause(ctx)
	var running sync.WaitGroup
	var busy atomic.Int64
	for ctx.Err() == nil {
		free := min(s.Workers-int(busy.Load()), 100)
		if free == 0 {
			_ = history.Sleep(ctx, pullPause)
			continue
		}
		var jobs []leased
		poll := map[string]any{
			"queues": s.Queues, "kinds": []string{Kind.Name()}, "max": free, "wait": "2s", "lease": s.PullLease.String(), "worker": name,
		}
		if s.PullDurable { // older nodes refuse the field
			poll["durable"] = true
		}
		node, _ := p.call(ctx, "/v1/lease", poll, &jobs)
		busy.Add(int64(len(jobs)))
		for _, l := range jobs {
			running.Go(func() { p.run(ctx, l, node); busy.Add(-1) })
		}
	}
	running.Wait()
	return errors.Join(context.Cause(ctx), w.Close())
}

// outcomes maps the outcomes of the handler to those of the API.
var outcomes = map[string]string{
	string(OK): "completed", string(Fail): "failed", string(Discard): "dead", string(Snooze): "snoozed", cut: "released",
}

// run runs and settles a job. It sends the result also if the lease is lost, so that Kelpie
// must refuse it.
func (p *puller) run(ctx context.Context, l leased, node string) {
	job := &queue.Job[[]byte]{In: l.Payload}
	job.ID, job.Queue, job.Attempt, job.Fence = l.ID, l.Queue, l.Attempt, l.Fence
	m := markOf(job, node)
	m.Worker = p.worker.node

	limited, cancel := context.WithDeadlineCause(ctx, l.Deadline, queue.ErrTimeout)
	attempt, stop := context.WithCancelCause(limited)
	unsettled, settled := context.WithCancel(ctx) // on a busy machine a result may take longer than the lease
	var beating sync.WaitGroup
	defer beating.Wait()
	defer settled()
	beating.Go(func() { stop(p.heartbeats(unsettled, l.Lease)) })
	outcome, err := p.worker.handle(attempt, job, m)
	cancel()

	if outcome == cut && errors.Is(context.Cause(attempt), queue.ErrTimeout) {
		outcome = string(Fail)
	}
	result := map[string]any{"lease": l.Lease, "outcome": outcomes[outcome]}
	switch Act(outcome) {
	case OK:
		result["result"] = l.Fence
	case Fail, Discard:
		result["error"] = err.Error()
	case Snooze:
		task, _ := Verify(job.In) // the handler has read it
		result["after"] = task.Nap.String()
	}
	var answer [1]struct{ Status string }
	if m.Via, m.Again = p.call(ctx, "/v1/lease/settle", []any{result}, &answer); m.Via == "" {
		return
	}
	m.T, m.E, m.Outcome, m.Status = history.Now(), history.Answer, outcomes[outcome], answer[0].Status
	if err := p.worker.ledger.Write(m); err != nil {
		p.fail(err)
	}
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
		switch status, text, err := p.post(ctx, url+path, body); {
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
