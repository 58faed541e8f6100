package stuck

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// interrupted returns the open jobs that stops have interrupted too often in a row. Such a job
// starts again and again, so the rule of judge.go would never call it stuck.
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
