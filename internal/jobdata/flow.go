package jobdata

import (
	"fmt"
	"strconv"
	"strings"
)

// FlowJobPrefix begins the id of each job of a flow. The uid of the flow and a colon follow.
const FlowJobPrefix = "flow:"

// Errors about flows.
var (
	// ErrNoFlow means that the flow was deleted or removed, or never existed. errors.Is also matches ErrNoJob.
	ErrNoFlow = fmt.Errorf("no such flow%w", Silent(ErrNoJob))
	// ErrFlowExists means that another flow already has the id. errors.Is also matches ErrExists.
	ErrFlowExists = fmt.Errorf("a flow with this id exists%w", Silent(ErrExists))
)

// FlowOfJob returns the uid of a job's flow, and the rest of the job's id.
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
// i stands for Inputs: the job reads the results of earlier steps. A job that has i or may add jobs needs a
// node that supports flows. That node writes the hash "adds" when the job completes, even if the job has
// added nothing:
//
//	adds  <enqueued ms> <fence>, then for each added job: a newline, <step> <size>, a newline and the payload
type FlowMark struct {
	Flow, Step string
	Round      int64 // the time of the flow's last retry before this job was enqueued
	Inputs     bool
	AddsTo     []string
}

// Limits of the jobs that one attempt adds.
const (
	MaxAdded      = 10_000
	MaxAddedBytes = 1 << 20
)

// AddedJob is a job that a handler has added to a step of its flow.
type AddedJob struct {
	Step    string // the name of the step to which the job was added
	Payload []byte // the encoded input of the job
}

// ParseAdds parses a value of the hash "adds" (see FlowMark). The caller has removed its first word, the
// time of the enqueue.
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
