package jobdata

import (
	"fmt"
	"strconv"
	"strings"
)

// A flow is a graph of steps, and each step runs as ordinary jobs. The node that claims such a job must learn from
// the job alone to which flow it belongs, and what it may do there. So the job's id contains the uid of its flow,
// and its header contains a FlowMark. A handler can also add jobs to a step. These are stored with the outcome of
// its attempt, and ParseAdds reads them back.

// FlowJobPrefix begins the id of each job of a flow. The uid of the flow and a colon follow.
const FlowJobPrefix = "flow:"

// Errors about flows.
var (
	// ErrNoFlow means that the flow was deleted or removed, or never existed. errors.Is also matches ErrNoJob.
	ErrNoFlow = fmt.Errorf("no such flow%w", Silent(ErrNoJob))
	// ErrFlowExists means that another flow already has the id. errors.Is also matches ErrExists.
	ErrFlowExists = fmt.Errorf("a flow with this id exists%w", Silent(ErrExists))
)

// FlowOfJob splits a job's id into the uid of its flow and the rest. ok is false if the job belongs to no flow.
func FlowOfJob(id string) (uid, rest string, ok bool) {
	rest, ok = strings.CutPrefix(id, FlowJobPrefix)
	if !ok {
		return "", "", false
	}
	return strings.Cut(rest, ":")
}

// FlowMark says to which flow and step a job belongs. The job's header stores it as one option:
//
//	f<round>/<step>/[i]/<steps to which it may add, with commas>/<flow id>
//
// The letter i stands for Inputs. A job that reads inputs or may add jobs needs a node that supports flows. When
// such a job completes, that node writes an entry in the queue's hash "adds", even if the job has added nothing:
//
//	<enqueued ms> <fence>, then for each added job: a newline, <step> <size>, a newline and the payload
type FlowMark struct {
	Flow, Step string   // the id of the flow and the name of the step
	Round      int64    // when the flow was last retried before this job was enqueued, or 0
	Inputs     bool     // the job reads the results of earlier steps
	AddsTo     []string // the steps to which the job may add jobs
}

// The limits of what one attempt can add to its flow: the number of jobs, and the total size of their payloads.
const (
	MaxAdded      = 10_000
	MaxAddedBytes = 1 << 20
)

// AddedJob is a job that a handler has added to a step of its flow.
type AddedJob struct {
	Step    string // the name of the step to which the job was added
	Payload []byte // the encoded input of the job
}

// ParseAdds parses an entry of the hash "adds" (see FlowMark), from which the caller has removed the first word,
// the time of the enqueue. It returns the fence of the attempt and the jobs that it has added. ok is false if the
// entry is damaged.
func ParseAdds(value string) (fence string, added []AddedJob, ok bool) {
	fence, rest, more := strings.Cut(value, "\n")
	for more {
		head, tail, _ := strings.Cut(rest, "\n")
		step, digits, _ := strings.Cut(head, " ")
		size, err := strconv.Atoi(digits)
		if err != nil || size < 0 || size > len(tail) {
			return "", nil, false
		}
		added = append(added, AddedJob{step, []byte(tail[:size])})
		rest, more = strings.CutPrefix(tail[size:], "\n")
	}
	return fence, added, true
}
