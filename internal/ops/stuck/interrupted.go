package stuck

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// interrupted returns a Wait for each unfinished job that was interrupted too often in a row by the stop of its
// node or worker. For example, a job that takes an hour never ends if its node is restarted every 30 minutes. Each
// new start counts as an advance, so the rule in judge.go would never call that job stuck.
func (s *scene) interrupted(jobs []job) (all []Wait) {
	for _, j := range jobs {
		n := j.tries.InterruptionsInARow()
		if j.state == "" || n < jobdata.TooManyInterruptions {
			continue
		}
		list := j.tries.Interruptions()
		since := list[min(n, len(list))-1].At
		all = append(all, Wait{
			Job: j.id, Kind: j.Kind, Group: j.group(), Cause: Interrupted, Interruptions: n,
			For:   fmt.Sprint("an attempt that can run to its end; the last one was on ", list[0].Node),
			Since: since, Age: max(s.since(since), 0), Stuck: true,
			Advice: "before you stop a node, let its jobs finish: kelpie nodes drain NODE --wait --timeout auto; give a pull worker more time to stop; " +
				"or let the handler save its progress; to give the job up: " + s.command("cancel", j.id),
		})
	}
	return all
}
