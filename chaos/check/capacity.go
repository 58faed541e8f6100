package check

import "github.com/kelpiehq/kelpie/chaos/history"

// A queue with a capacity refuses new jobs while it is full. A producer that gets this refusal may enqueue the job
// again later, so the refused job must really not exist, or the work would be done twice. After a chaos run, the
// judge therefore compares the replies that producers got with the ledgers, the files in which handlers record each
// job that they ran.

// checkRefused checks that no job ran although its producer was told that the queue is full. Whether the queue was
// right to store or refuse a job is checked by the model in package life.
func (j *judge) checkRefused() {
	j.events[fullQueues] = j.log.n[history.Full]
	j.checked(capacity, j.log.n[history.Store]+j.log.n[history.Full])
	for _, r := range j.runs.all {
		// A call that was sent again after Redis lost writes may have had two outcomes.
		if c := j.calls.byOp[r.Op]; c != nil && c.err == history.Full && j.faults.lossWithin(c.T, c.ended) == nil {
			j.violated(capacity, "%s was told that queue %s is full, but its job ran on %s", c, c.Queue, r.Node)
		}
	}
}
