package overview

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// lanesPercent is the share of its lanes from which a queue needs an operator.
const lanesPercent = 80

// lanes reports jobs that find no room in a lane, and warns before all lanes are in use. The
// warning has its own key, so that its silence does not hide the other problem.
func lanes(q *Queue) *Problem {
	p := &Problem{Rule: RuleLanes, Action: ActionQueue, Jobs: min(q.Unsorted, q.Waiting), Advice: view.AdviceLanes(q.Name)}
	switch {
	case p.Jobs > 0 && q.NoFreeLane:
		p.Title = fmt.Sprintf("Queue %s is at its limit of %s groups with jobs.", q.Name, digits(q.MaxLanes))
		p.Detail = "The limit holds back " + count(p.Jobs, "job") + " of further groups. Other jobs go on."
	case p.Jobs > 0:
		p.Title = fmt.Sprintf("The lane of a group in %s is full.", q.Name)
		p.Detail = "That holds back " + count(p.Jobs, "new job") + ", until the earlier jobs of the group have started."
		p.Advice = "let the largest groups catch up: " + listLargest(q)
	case q.MaxLanes > 0 && q.Lanes*100 >= q.MaxLanes*lanesPercent:
		p.Key = "lanes:" + q.Name + ":near"
		p.Title = fmt.Sprintf("Queue %s is at about %d %% of its limit of %s groups with jobs.", q.Name, 100*q.Lanes/q.MaxLanes, digits(q.MaxLanes))
		p.Detail = "At the limit, the jobs of further groups wait."
		return p
	default:
		return nil
	}
	p.Key = "lanes:" + q.Name + ":full"
	return p
}
