package soak

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// Three pull workers serve the queue with troubles (see troubles.go). One of them is sick, and fails or crashes on
// every job. The other two do what a job's payload says. Unlike the worker of a round, they call all nodes,
// including those that faults hit, and change to the next node when one fails. They also note what only a worker
// can see: a late start, a second completion, or a confirmed save that was undone.

const (
	longItems   = 20               // the items of a long job, of a second each
	itemsToMove = 8                // after so many items a long job yields, and resumes on any worker
	nodeSilence = 4 * time.Second  // the timeout of a call
	nodeAvoided = 20 * time.Second // how long a node that has failed is tried last
)

const completed = `"completed"`

// troubledWorker is a pull worker of the queue with troubles. It always has a free slot.
type troubledWorker struct {
	*troubles
	name string
	home int // the node that it calls first
	fail func(error)

	failedAt sync.Map // the last failure of each node, by its URL
}

type troubledJob struct {
	ID, Lease string
	Payload   json.RawMessage
}

// call tries the nodes in turn until one answers. It returns false for a lost lease.
func (w *troubledWorker) call(ctx context.Context, route, body string, answer any) (ok bool) {
	for try := 0; ctx.Err() == nil; try++ {
		node := w.Nodes[(w.home+try)%len(w.Nodes)]
		if at, failed := w.failedAt.Load(node.URL); failed && try < len(w.Nodes) && time.Since(at.(time.Time)) < nodeAvoided {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, nodeSilence)
		text, err := node.read(limited, "POST /v1/lease"+route, body)
		cancel()
		switch {
		case err == nil:
			w.failedAt.Delete(node.URL)
			return answer == nil || json.Unmarshal(text, answer) == nil
		case hasStatus(err, http.StatusConflict):
			return false
		case hasStatus(err, http.StatusUnprocessableEntity):
			w.fail(err)
		}
		w.failedAt.Store(node.URL, time.Now())
		_ = history.Sleep(ctx, 200*time.Millisecond)
	}
	return false
}

func (w *troubledWorker) work(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	poll := fmt.Sprintf(`{"queues":[%q],"kinds":[%q],"worker":%q,"max":5,"wait":"2s","durable":true}`, troubledQueue, troubledKind, w.name)
	for ctx.Err() == nil {
		var jobs []troubledJob
		w.call(ctx, "", poll, &jobs)
		for _, j := range jobs {
			running.Go(func() {
				w.noteStart(ctx, j.ID)
				outcome := w.run(ctx, j)
				isAccepted := w.call(ctx, "/settle", fmt.Sprintf(`[{"lease":%q,"outcome":%s}]`, j.Lease, outcome), nil)
				if isAccepted && outcome == completed {
					w.noteCompletion(j.ID)
				}
			})
		}
	}
}

// run runs a job, and returns its outcome as a piece of JSON. The sick worker fails in even minutes, and reports a
// crash in odd minutes.
func (w *troubledWorker) run(ctx context.Context, j troubledJob) string {
	switch {
	case w.name == sickWorker && time.Now().Minute()%2 == 0:
		return `"failed","error":"` + sickError + `"`
	case w.name == sickWorker:
		return `"crashed","error":"` + sickCrash + `"`
	case string(j.Payload) == badJob:
		return `"failed","error":"401"`
	case string(j.Payload) == longJob:
		return w.runLong(ctx, j)
	}
	_ = history.Sleep(ctx, 100*time.Millisecond)
	return completed
}

// runLong continues a long job from its saved item. It reports a harm if that item is older than a save that was
// confirmed.
func (w *troubledWorker) runLong(ctx context.Context, j troubledJob) string {
	const moved = `"released"`
	known, confirmed := &healthyJob{}, 0
	w.locked(func() {
		if w.open[j.ID] != nil {
			known, confirmed = w.open[j.ID], w.open[j.ID].saved
		}
	})
	var answer struct {
		Status string
		Saved  struct{ Item int }
	}
	lease := fmt.Sprintf(`"lease":%q`, j.Lease)
	if !w.call(ctx, "/saved", "{"+lease+"}", &answer) || answer.Status != "ok" {
		return moved
	}
	if answer.Saved.Item < confirmed {
		w.harm("job %s had saved item %d, and loads item %d", j.ID, confirmed, answer.Saved.Item)
	}
	for item := answer.Saved.Item + 1; item <= longItems; item++ {
		_ = history.Sleep(ctx, time.Second)
		w.call(ctx, "/heartbeat", "[{"+lease+"}]", nil)
		if !w.call(ctx, "/saved", fmt.Sprintf(`{%s,"number":%d,"name":"item","value":%[2]d}`, lease, item), &answer) || answer.Status != "ok" {
			return moved
		}
		w.locked(func() { known.saved = max(known.saved, item) })
		if item%itemsToMove == 0 {
			return moved
		}
	}
	return completed
}
