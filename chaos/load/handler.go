package load

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/queue"
)

// Redis knows only what nodes report, so it cannot show that a job ran twice or never. The handler of a chaos run
// therefore keeps its own record, the ledger: a file to which it writes the start and the end of each attempt.
// Between those two lines it does what the job's payload says, such as to sleep, fail, panic or enqueue more jobs.
// The judge compares the ledgers with the log in Redis.

// Worker runs the jobs of one node process and writes its ledger. It is safe for
// concurrent use.
type Worker struct {
	dir     string // the folder of the run
	node    string
	name    string // this process's name in client.jsonl, unique in the run
	failing string // while this file exists, every attempt fails
	jobs    *queue.Client
	ledger  *history.Writer
	calls   *history.Writer
	n       atomic.Int64 // number of the last call
}

// Open returns the worker of this process. In the folder dir of the run it opens the
// ledger ledger/<node>-<pid>.jsonl and client.jsonl, both for appending. Children
// are enqueued through jobs, which the caller closes; it may be nil if no job has
// children.
func Open(dir, node string, jobs *queue.Client) (*Worker, error) {
	process := fmt.Sprintf("%s-%d", node, os.Getpid())
	ledger, err := history.Append(filepath.Join(dir, history.LedgerDir, process+".jsonl"))
	if err != nil {
		return nil, err
	}
	calls, err := history.Append(filepath.Join(dir, history.ClientFile))
	if err != nil {
		return nil, errors.Join(err, ledger.Close())
	}
	name := process + "-" + strconv.FormatInt(history.Now(), 36) // a long run may use a process id twice
	return &Worker{dir: dir, node: node, name: name, failing: history.FailingFile(dir, node), jobs: jobs, ledger: ledger, calls: calls}, nil
}

// Close closes the files. No handler may run any more.
func (w *Worker) Close() error { return errors.Join(w.ledger.Close(), w.calls.Close()) }

// Handle is the handler of Kind. If the ledger cannot be written, the attempt fails
// before it does anything.
func (w *Worker) Handle(ctx context.Context, job *queue.Job[[]byte]) error {
	_, err := w.handle(ctx, job, markOf(job, w.node), job)
	return err
}

func markOf(job *queue.Job[[]byte], node string) history.Mark {
	return history.Mark{ID: job.ID, Queue: job.Queue, Node: node, PID: os.Getpid(), Attempt: job.Attempt, Fence: job.Fence}
}

// handle runs one attempt, and writes its start and its end to the ledger. m holds the fields that both lines
// share.
func (w *Worker) handle(ctx context.Context, job *queue.Job[[]byte], m history.Mark, s saver) (outcome string, err error) {
	task, bad := Verify(job.In)
	m.Op = task.Op
	start, end := m, m
	start.T, start.E, start.Sum = history.Now(), "start", history.Sum(job.In)
	start.Hold, start.Priority = task.Hold, job.Priority
	if job.Flow != "" {
		start.Flow, end.Flow = &history.FlowRun{FlowJob: task.Flow}, &history.FlowRun{FlowJob: task.Flow}
	}
	job.HoldGroup(task.Hold)
	if bad != nil {
		start.Sum = "bad: " + bad.Error()
	}
	if err := w.ledger.Write(start); err != nil {
		return string(Fail), fmt.Errorf("the ledger cannot be written: %w", err)
	}
	defer func() {
		broken := recover()
		if broken != nil {
			end.Outcome = string(Panic)
		}
		end.T, end.E = history.Now(), "end"
		if ctx.Err() != nil {
			end.Cause = cause(ctx)
		}
		if fault := w.ledger.Write(end); fault != nil {
			err = errors.Join(err, fmt.Errorf("the ledger cannot be written: %w", fault))
		}
		if broken != nil {
			panic(broken)
		}
	}()
	if bad != nil {
		end.Outcome = string(Fail)
		return end.Outcome, bad
	}
	switch {
	case end.Flow != nil:
		end.Outcome, err = w.performInFlow(ctx, task, job, end.Flow)
	case task.Wait > 0 || task.Items > 0:
		end.Outcome, err = resumer{s, task, w.ledger, m}.perform(ctx)
	default:
		end.Outcome, err = w.perform(ctx, task, job)
	}
	return end.Outcome, err
}

// cut is the outcome of an attempt whose context ended.
const cut = "cut"

// longestOverrun is how long an attempt with the act Overrun waits for its context to end.
const longestOverrun = time.Minute

// errPlanned is the error of an attempt that was planned to fail.
var errPlanned = errors.New("this attempt was planned to fail")

var errFailing = errors.New("every handler of this node fails")

func (w *Worker) isFailing() bool {
	_, err := os.Stat(w.failing)
	return err == nil
}

// perform does one attempt and returns its outcome for the ledger.
func (w *Worker) perform(ctx context.Context, t Task, job *queue.Job[[]byte]) (string, error) {
	if w.isFailing() {
		return string(Fail), errFailing
	}
	act, length := t.act(job.Attempt), t.Run
	deadline := ctx
	switch act {
	case IgnoreContext:
		deadline = context.WithoutCancel(ctx)
	case Overrun:
		length = longestOverrun
	case Child:
		if err := w.enqueueChildren(ctx, t, job); err != nil && ctx.Err() != nil {
			return cut, err
		} else if err != nil {
			return string(Fail), err
		}
	}
	if err := t.pass(deadline, length, job); err != nil {
		return cut, err
	}
	if w.isFailing() { // the fault may have begun meanwhile, and a completion would close the breaker
		return string(Fail), errFailing
	}
	switch act {
	case Fail, Overrun:
		return string(Fail), errPlanned
	case Panic:
		panic("this attempt was planned to panic")
	case Discard:
		return string(Discard), queue.Discard(errPlanned)
	case RemoveSelf:
		_, err := w.jobs.Remove(ctx, job.Queue, job.ID, true)
		return string(Fail), errors.Join(errPlanned, err)
	case Snooze:
		if job.Fence%4 == 0 {
			return string(Snooze), queue.Snooze(t.Nap)
		}
	}
	return string(OK), nil
}

// pass sleeps for the length of an attempt. If the task writes output, its lines are spread over that time.
func (t Task) pass(ctx context.Context, length time.Duration, job *queue.Job[[]byte]) error {
	if !t.Writes {
		return history.Sleep(ctx, length)
	}
	for n := range evidence.OutputLines {
		if err := history.Sleep(ctx, length/evidence.OutputLines); err != nil {
			return err
		}
		fmt.Fprint(job.Output(), evidence.OutputLine(job.Fence, n))
	}
	return nil
}

// cause returns why a context ended: a fixed word if the node ended it, or else the error
// text.
func cause(ctx context.Context) string {
	err := context.Cause(ctx)
	for word, known := range map[string]error{
		"shutdown": queue.ErrShutdown, "session lost": queue.ErrSessionLost,
		"timeout": queue.ErrTimeout, "cancelled": queue.ErrCancelled,
	} {
		if errors.Is(err, known) {
			return word
		}
	}
	return err.Error()
}

// While Redis is down, a handler tries childCalls times to enqueue a child. The pause between the calls grows by
// childPause each time.
const (
	childCalls = 5
	childPause = 200 * time.Millisecond
)

// childID is the id of the n-th child, from 1, of a job.
func childID(parent string, n int) string { return fmt.Sprintf("%s-child%d", parent, n) }

// enqueueChildren enqueues the children of a job. A child that exists already counts
// as enqueued.
func (w *Worker) enqueueChildren(ctx context.Context, t Task, job *queue.Job[[]byte]) error {
	for n := 1; n <= t.Children; n++ {
		if err := w.enqueueChild(ctx, t, job, childID(job.ID, n)); err != nil {
			return fmt.Errorf("child %d of %d: %w", n, t.Children, err)
		}
	}
	return nil
}

// enqueueChild makes a few calls with the same id. Each is a call of its own in the
// history.
func (w *Worker) enqueueChild(ctx context.Context, t Task, job *queue.Job[[]byte], id string) error {
	for call := 1; ; call++ {
		err := w.enqueue(ctx, t, job, id)
		if err == nil || errors.Is(err, queue.ErrExists) || errors.Is(err, queue.ErrReserved) {
			return nil
		}
		if call == childCalls {
			return err
		}
		if err := history.Sleep(ctx, childPause*time.Duration(call)); err != nil {
			return err
		}
	}
}

func (w *Worker) enqueue(ctx context.Context, t Task, job *queue.Job[[]byte], id string) error {
	op := history.Op{
		T: history.Now(), Phase: history.Invoke, Client: w.name, N: int(w.n.Add(1)), Verb: "enqueue", By: "handler",
		Queue: job.Queue, ID: id, Chosen: true, Priority: job.Priority, Max: job.MaxAttempts,
	}
	payload := Task{Op: fmt.Sprintf("%s/%d", op.Client, op.N), Run: t.Run}.Seal()
	op.Sum = history.Sum(payload)
	if err := w.calls.Write(op); err != nil {
		return fmt.Errorf("the history cannot be written: %w", err) // nothing was sent
	}
	_, err := w.jobs.Enqueue(ctx, queue.Request{Kind: Kind.Name(), Payload: payload, JobOptions: queue.JobOptions{
		Queue: job.Queue, ID: id, Priority: queue.Priority(job.Priority), MaxAttempts: job.MaxAttempts,
	}})
	end := Ended(op, id, err)
	if fault := w.calls.Write(end); fault != nil {
		return errors.Join(err, fmt.Errorf("the history cannot be written: %w", fault))
	}
	return err
}

// Exists is the Error of a call that Redis refused because it knows the id.
const Exists = "exists"

// Ended returns the line of the history that ends a call. It derives from err whether the call was ok, failed or
// has an unknown outcome. id is the id of the job, if the call returned one.
func Ended(op history.Op, id string, err error) history.Op {
	op.T, op.ID, op.Phase = history.Now(), id, history.OK
	switch {
	case errors.Is(err, queue.ErrExists), errors.Is(err, queue.ErrReserved):
		op.Phase, op.Error = history.Fail, Exists
	case errors.Is(err, queue.ErrDuplicate):
		op.Phase, op.Error = history.Fail, history.Duplicate
	case errors.Is(err, queue.ErrQueueFull):
		op.Phase, op.Error = history.Fail, history.Full
	case errors.Is(err, queue.ErrUnconfirmed): // the job is stored, so the call is ok
		op.Error = err.Error()
	case queue.IsUnknown(err):
		op.Phase, op.Error = history.Unknown, err.Error()
	case err != nil:
		op.Phase, op.Error = history.Fail, err.Error()
	}
	return op
}
