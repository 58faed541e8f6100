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

// The names of a job's cursor and of its signal. The signal's value is the id of the job.
const cursorName, signalName = "item", "go"

// Time-outs of waits. The first outlasts a run.
const longWait, shortWait = time.Hour, time.Second

// lateSignal is how much later some signals are sent.
const lateSignal = 8 * time.Second

// resumes draws whether a job saves or waits, and plans it. Work without such jobs draws nothing.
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
		p.planChange(d, Reschedule, shortWait/2) // it wakes early, and waits again
		p.planChange(d, history.Signal, p.between(shortWait, 2*shortWait))
	default:
		t.Items, t.Stuck = w.Items, p.share(w.Stuck)
		if t.Stuck || p.share(p.w.Dropping) { // a dead job shows its count of crashes
			t.Acts = []Act{Discard}
		}
	}
	return true
}

// saver keeps the values and signals of one attempt. A queue.Job is one.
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
		time.Sleep(r.task.Run) // signals come between the read and the start of the wait
		return string(Snooze), err
	case !came:
		value = history.TimedOut
	case value == r.mark.ID:
		value = history.Came
	}
	return string(Fail), r.note(history.Signalled, 0, value)
}

// doItems saves after each item. It ignores its context, so that a replaced attempt tries to save.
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

// errWaits ends the attempt of a pull worker with the start of a wait.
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
	Saved  map[string]json.RawMessage // of a read
	Move   bool                       // of a save: the node of the lease drains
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
