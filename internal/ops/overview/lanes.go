package overview

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A queue keeps the waiting jobs of each group in a lane. The number of lanes and the size of a lane are limited,
// and a job that finds no room waits without any error. So an operator must be told when a queue reaches one of
// these limits.

// lanesPercent is the percentage of lanes in use at which the warning begins.
const lanesPercent = 80

// lanes reports jobs that find no room in a lane, or warns that nearly all lanes are in use. The warning has its
// own key, so that silencing it does not hide the more serious problem.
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
