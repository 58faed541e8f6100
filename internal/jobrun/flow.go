package jobrun

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The handler of a job in a flow can read the results of earlier steps, and can add jobs to a step. Package
// queue/flow offers these calls to users, and the functions here give it the facts that only the Claim has. Added
// jobs stay in memory, and go to Redis together with the result of the attempt. So an attempt that fails adds
// nothing, and its retry cannot add the same jobs twice.

// Attempt is the job that a handler receives: an *Info, or a pointer to a struct that embeds Info, such as
// queue.Job. A function that takes an Attempt therefore accepts jobs with any type of input.
type Attempt interface{ info() *Info }

func (i *Info) info() *Info { return i }

// MarkOf returns the flow and the step to which a job belongs, or the zero value if the job belongs to no flow.
func MarkOf(a Attempt) jobdata.FlowMark {
	if c := a.info().claim; c != nil && c.header.Flow != nil {
		return *c.header.Flow
	}
	return jobdata.FlowMark{}
}

// IsInput reports whether a step of the job's flow reads its result.
func IsInput(a Attempt) bool {
	c := a.info().claim
	return c != nil && c.header.IsInput
}

// IsAwaited reports whether the caller of the enqueue has asked for the job's end and result. It is false for the
// job of a flow, which only its flow awaits.
func IsAwaited(a Attempt) bool {
	c := a.info().claim
	return c != nil && c.header.Await && c.header.Flow == nil
}

// SourceOf returns the Store from which a job was claimed, and the uid of its flow. The Store is nil if the
// job belongs to no flow.
func SourceOf(a Attempt) (*store.Store, string) {
	c := a.info().claim
	if c == nil || c.header.Flow == nil {
		return nil, ""
	}
	uid, _, _ := jobdata.FlowOfJob(c.ID)
	return c.store, uid
}

// AddJob adds a job to a step of the attempt's flow. The job is created only if the attempt completes.
// An error is wrapped with Discard, so a handler that returns it is not retried.
func AddJob(a Attempt, step string, payload []byte) (err error) {
	mark := MarkOf(a)
	switch {
	case mark.Flow == "":
		err = errors.New("this job belongs to no flow")
	case !slices.Contains(mark.AddsTo, step):
		err = fmt.Errorf("step %s does not have it in adds_to", mark.Step)
	default:
		a.info().change(func(o *output) {
			if len(o.added) == jobdata.MaxAdded || o.addedBytes+len(payload) > jobdata.MaxAddedBytes {
				err = fmt.Errorf("one attempt can add %d jobs and %d MiB; add a job for the rest to its own step%w", jobdata.MaxAdded, jobdata.MaxAddedBytes>>20, jobdata.Silent(jobdata.ErrTooLarge))
				return
			}
			o.added, o.addedBytes = append(o.added, jobdata.AddedJob{Step: step, Payload: slices.Clone(payload)}), o.addedBytes+len(payload)
		})
	}
	if err != nil {
		return Discard(fmt.Errorf("add a job to step %q: %w%w", jobdata.Shorten(step, 120), err, jobdata.BadInput))
	}
	return nil
}

// AddedBy returns the jobs that an attempt has added.
func AddedBy(a Attempt) (added []jobdata.AddedJob) {
	a.info().change(func(o *output) { added = slices.Clone(o.added) })
	return added
}

// writesAdds reports whether the result must write an entry in the hash "adds": see jobdata.FlowMark.
func (s *Result) writesAdds() bool {
	m := s.claim.header.Flow
	return m != nil && s.Verb == jobdata.OutcomeComplete && (m.Inputs || m.AddsTo != nil)
}

// encodeAdds encodes the added jobs for the exchange script. It returns a size, a space, and the entry for the hash
// "adds" without its first word, the time of the enqueue.
func encodeAdds(fence int64, added []jobdata.AddedJob) string {
	b := strconv.AppendInt(nil, fence, 10)
	for _, job := range added {
		b = append(fmt.Appendf(b, "\n%s %d\n", job.Step, len(job.Payload)), job.Payload...)
	}
	return strconv.Itoa(len(b)) + " " + string(b)
}
