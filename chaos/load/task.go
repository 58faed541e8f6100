// Package load is the work of a chaos run: the jobs, their producers, and the
// handler that runs them.
//
//	Plan       draws all jobs from the seed and the settings of the run
//	PlanFlows  draws the flows; the run itself starts, retries and cancels them
//	Produce    is the body of a producer process: it makes the calls of its part
//	Worker     is the handler; it writes to a ledger outside of Redis what really ran
//	Pull       is the body of a pull worker process: it runs that handler on leased jobs
//
// # Producers
//
// Each item of the plan has a number and belongs to one producer. A producer calls the library or runs "kelpie
// enqueue", and writes a line to client.jsonl before and after each call. The number of a call tells its item and
// its try: in a plan of 1,000 items, the calls of item 7 have the numbers 7, 1007, 2007 and so on.
//
// If an enqueue failed for a reason that may pass (Redis is away, full or busy), the
// producer repeats it after a pause until the run is over. If the outcome is
// unknown, it repeats the call only if it had chosen the id: then Redis refuses a
// job that is already stored.
//
// If a producer is killed, its calls without an end have an unknown outcome as well. A new process with the same
// number reads client.jsonl and continues after those calls. A "kelpie enqueue" that the killed producer had
// started may still store its jobs.
//
// # The operator
//
// With Work.Operator there is one more process, which acts on whole queues: it
// pauses and resumes them, sets and removes limits, retries all dead jobs, purges
// the last queue and cancels its delayed jobs. It repeats each action until it has
// succeeded, so that nothing stays paused. Only the log says what a bulk action did
// to a single job.
//
// # The payload and the ledger
//
// A payload is a JSON object that begins with a checksum of all bytes that follow it, which reveals a damaged
// payload. Producers and handlers also record the checksum of the whole payload, and the run reads it from Redis at
// its end. That reveals a payload that was swapped for another intact one.
//
// Each process of a node has a ledger file. A handler writes its start before it
// does anything, and its end before it returns or panics, with one write(2) each. A
// start without an end means that the process died, or that the run ended first.
// The ledger is not synced to disk: it survives the process, not the machine.
//
// A handler that enqueues more jobs derives their ids from its own job's id. If the
// job runs twice, Redis refuses the known ids, and the repeated call ends as failed
// with "exists". Redis remembers a chosen id for 10 minutes after the job's end.
package load

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// Kind is the kind of the jobs that Worker.Handle runs. Their payload is made by Seal and checked by Verify.
var Kind = queue.Define[[]byte]("chaos.work")

// Task says what a job's handler does.
type Task struct {
	Op  string        `json:"op"`  // "<client>/<n>": the call that makes the job
	Run time.Duration `json:"run"` // how long an attempt runs, ns
	// Acts says how each attempt ends. The last act also applies to all later attempts. The default is OK.
	Acts     []Act         `json:"acts,omitempty"`
	Nap      time.Duration `json:"nap,omitempty"`      // the length of a Snooze, ns
	Hold     time.Duration `json:"hold,omitempty"`     // each attempt holds the job's group so long, ns
	Children int           `json:"children,omitempty"` // number of jobs that Child enqueues
	Pad      string        `json:"pad,omitempty"`      // a filler
	Writes   bool          `json:"writes,omitempty"`   // each attempt writes output while it runs

	// These fields are for a job that saves or waits.
	Wait  time.Duration `json:"wait,omitempty"`  // it first waits for its signal, at most so long, ns
	Items int           `json:"items,omitempty"` // each takes Run, and is followed by a save
	Stuck bool          `json:"stuck,omitempty"` // its cursor stays at 0

	// These fields are for a job of a flow.
	Flow        history.FlowJob `json:"flow,omitzero"`
	Adds        []string        `json:"adds,omitempty"`         // each attempt adds a job to each of these steps
	BeforeRetry Act             `json:"before_retry,omitempty"` // replaces Acts until the flow is retried
}

// Act is how one attempt ends.
type Act string

// The acts. All but IgnoreContext end early, with the outcome "cut", when their
// context ends.
const (
	OK    Act = "ok"
	Fail  Act = "fail"
	Panic Act = "panic"
	// Snooze snoozes for Nap if the fence is a multiple of 4, and is OK otherwise. The fence decides, because a
	// snooze does not count as an attempt.
	Snooze        Act = "snooze"
	Discard       Act = "discard" // fails for good
	Overrun       Act = "overrun" // runs until its context ends, at most a minute
	IgnoreContext Act = "deaf"    // runs for Run even if its context ends, then OK
	Child         Act = "child"   // enqueues Children jobs, then OK
	RemoveSelf    Act = "remove"  // removes its job as an operator would, and fails
)

// act returns what the given attempt does.
func (t Task) act(attempt int) Act {
	if len(t.Acts) == 0 {
		return OK
	}
	return t.Acts[min(max(attempt, 1), len(t.Acts))-1]
}

// The seal is the first field of a payload: a checksum of all that follows it.
const (
	sealHead = `{"seal":"`
	sealTail = `",`
)

// Seal makes the payload of a task: one line of JSON.
func (t Task) Seal() []byte {
	text, _ := json.Marshal(t) // strings and numbers cannot fail
	rest := text[1:]           // after the brace: a task always has a field
	return append([]byte(sealHead+history.Sum(rest)+sealTail), rest...)
}

// Verify returns the task of a payload, or an error if the payload is not as Seal made it.
func Verify(payload []byte) (t Task, err error) {
	seal, ok := bytes.CutPrefix(payload, []byte(sealHead))
	if !ok || len(seal) < history.SumSize || !bytes.HasPrefix(seal[history.SumSize:], []byte(sealTail)) {
		return t, errors.New("the payload has no seal")
	}
	rest := seal[history.SumSize+len(sealTail):]
	if want, got := string(seal[:history.SumSize]), history.Sum(rest); got != want {
		return t, fmt.Errorf("the payload's checksum is %s, its seal says %q", got, want)
	}
	if err := json.Unmarshal(payload, &t); err != nil {
		return t, fmt.Errorf("the payload cannot be read: %w", err)
	}
	return t, nil
}
