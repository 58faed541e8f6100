package check

import "github.com/kelpiehq/kelpie/chaos/history"

// checkRefused checks that no job ran which a full queue had refused. The model compares stores and
// refusals with the capacity.
func (j *judge) checkRefused() {
	j.events[FullQueues] = j.log.n[history.Full]
	j.checked(Capacity, j.log.n[history.Store]+j.log.n[history.Full])
	for _, r := range j.runs.all {
		// A call that was sent again after Redis lost writes may have had two outcomes.
		if c := j.calls.byOp[r.Op]; c != nil && c.err == history.Full && j.faults.lossWithin(c.T, c.ended) == nil {
			j.violated(Capacity, "%s was told that queue %s is full, but its job ran on %s", c, c.Queue, r.Node)
		}
	}
}
