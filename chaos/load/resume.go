package load

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// A long job saves its progress and resumes from it after a crash, and a job can wait for a signal. This file plans
// such jobs and runs their attempts. A job that saves works through numbered items, and after each item saves its
// cursor, which is the number of the next item. The ledger records each load, item, save and signal, so that the
// judge can find an item that was skipped or a save that was undone.

// The names of a job's cursor and of its signal. The signal's value is the id of the job.
const cursorName, signalName = "item", "go"

// The timeouts of a wait for a signal. longWait outlasts a run.
const longWait, shortWait = time.Hour, time.Second

// lateSignal is how much later some signals are sent.
const lateSignal = 8 * time.Second

// resumes draws whether a job saves or waits, and if so plans the job and its signal. If the work has no such jobs,
// it uses no random number.
func (p *planner) resumes(d *draft) bool {
	w, t := p.w.Resume, &d.Task
	if w == (history.ResumeWork{}) || w.Share > 0 && !p.share(w.Share) {
		return false
	}
	switch r := p.rand.IntN(1000); {
	case r < w.Signalled:
		t.Wait = longWait
		after := p.between(0, 2*t.Run)
		if w.Items > 0 && r%4 == 0 { // behind long jobs, an early signal seldom finds its job waiting
			after += lateSignal
		}
		p.planChange(d, history.Signal, after)
	case r < w.Signalled+w.TimingOut:
		t.Wait, t.Items = shortWait, int(shortWait/t.Run)
		p.planChange(d, Reschedule, shortWait/2) // the job wakes early, and waits again
		p.planChange(d, history.Signal, p.between(shortWait, 2*shortWait))
	default:
		t.Items, t.Stuck = w.Items, p.share(w.Stuck)
		if t.Stuck || p.share(p.w.Dropping) { // the job ends dead, because a dead job shows its count of crashes
			t.Acts = []Act{Discard}
		}
	}
	return true
}

// saver stores the values and receives the signals of one attempt. It is a queue.Job on a node, and a leaseSaver in
// a pull worker.
type saver interface {
	Load(ctx context.Context, name string, v any) (bool, error)
	Save(ctx context.Context, name string, v any) error
	WaitFor(ctx context.Context, name string, timeout time.Duration, v any) (bool, error)
}

// resumer runs one attempt of a job that saves or waits.
type resumer struct {
	saver
	task   Task
	ledger *history.Writer
	mark   history.Mark
}

// perform waits for the signal, does the remaining items and returns the outcome for the ledger.
func (r resumer) perform(ctx context.Context) (string, error) {
	if r.task.Wait > 0 {
		if outcome, err := r.wait(ctx); err != nil {
			return outcome, err
		}
	}
	if r.task.Items > 0 {
		if err := r.doItems(ctx); err != nil {
			return cut, err
		}
	}
	if r.task.act(r.mark.Attempt) == Discard {
		return string(Discard), queue.Discard(errPlanned)
	}
	return string(OK), nil
}

func (r resumer) wait(ctx context.Context) (string, error) {
	var value string
	came, err := r.WaitFor(ctx, signalName, r.task.Wait, &value)
	switch {
	case err != nil && (ctx.Err() != nil || errors.Is(err, queue.ErrSessionLost)):
		return cut, err
	case err != nil:
		time.Sleep(r.task.Run) // lets signals arrive between the read and the start of the wait
		return string(Snooze), err
	case !came:
		value = history.TimedOut
	case value == r.mark.ID:
		value = history.Came
	}
	return string(Fail), r.note(history.Signalled, 0, value)
}

// doItems works through the remaining items, and saves the cursor after each one. It does not stop when its context
// ends, so that an attempt that has lost its job tries to save, which Kelpie must refuse.
func (r resumer) doItems(ctx context.Context) error {
	next := 0
	if _, err := r.Load(ctx, cursorName, &next); err != nil {
		return err
	}
	err := r.note(history.Loaded, next, "")
	for item := next; err == nil && item < r.task.Items; item++ {
		time.Sleep(r.task.Run)
		if !r.task.Stuck {
			err, next = r.note(history.ItemDone, item, ""), item+1
		}
		err = cmp.Or(err, r.save(ctx, next))
	}
	return err
}

func (r resumer) save(ctx context.Context, next int) error {
	err := r.Save(ctx, cursorName, next)
	switch {
	case err == nil, errors.Is(err, queue.ErrMove):
		return cmp.Or(r.note(history.Saved, next, "ok"), err)
	case errors.Is(err, queue.ErrSessionLost):
		return cmp.Or(r.note(history.Saved, next, "lost"), err)
	}
	return err
}

func (r resumer) note(event string, item int, status string) error {
	m := r.mark
	m.T, m.E, m.Item, m.Status = history.Now(), event, item, status
	if event == history.Loaded && !r.task.Stuck {
		m.Items = r.task.Items
	}
	return r.ledger.Write(m)
}

// errWaits ends an attempt in a pull worker whose signal has not come yet. The worker's result then starts the
// wait.
var errWaits = errors.New("the job waits for its signal")

// leaseSaver is the saver of a pull worker.
type leaseSaver struct {
	puller *puller
	lease  string
	alive  context.Context // ends with the worker, and not with the attempt
	number int
}

// savedAnswer is the answer of POST /v1/lease/saved.
type savedAnswer struct {
	Status string
	Saved  map[string]json.RawMessage // in the answer to a read
	Move   bool                       // in the answer to a save: the lease's node drains, so the job should yield
}

func (s *leaseSaver) call(request map[string]any) (answer savedAnswer, err error) {
	request["lease"] = s.lease
	s.puller.call(s.alive, "/v1/lease/saved", request, &answer)
	switch answer.Status {
	case "ok":
		return answer, nil
	case "lost":
		return answer, queue.ErrSessionLost
	}
	return answer, fmt.Errorf("the values of the job: status %q", answer.Status)
}

func (s *leaseSaver) Load(_ context.Context, name string, v any) (bool, error) {
	answer, err := s.call(map[string]any{})
	if answer.Saved[name] == nil {
		return false, err
	}
	return true, json.Unmarshal(answer.Saved[name], v)
}

func (s *leaseSaver) Save(_ context.Context, name string, v any) error {
	s.number++
	answer, err := s.call(map[string]any{"number": s.number, "name": name, "value": v})
	if err == nil && (answer.Move || s.puller.stop.Err() != nil) {
		return queue.ErrMove
	}
	return err
}

func (s *leaseSaver) WaitFor(ctx context.Context, name string, _ time.Duration, v any) (bool, error) {
	var text json.RawMessage
	if found, err := s.Load(ctx, name, &text); !found {
		return false, cmp.Or(err, errWaits)
	}
	return string(text) != "null", json.Unmarshal(text, v)
}
