package api

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An action on many jobs takes two requests, so that a wrong filter does no harm. Suppose that the first request
// counts 4,210 dead jobs. The second request sends "expect":4210. The node counts again, and refuses if more than
// 4,631 jobs match, which is 10 % more. Otherwise it acts, and streams its progress.
//
// The node remembers nothing between the two requests. Where the exact jobs matter, the first answer contains the
// field "counted", which identifies them. The caller sends it back, and the action then changes no other jobs.

// leftLimit is the largest number of ids in actionProgress.LeftIDs.
const leftLimit = 1000

// statesOf returns the states that the state in the path of an action stands for.
func statesOf(a admin.JobAction, s queue.State) []queue.State {
	if s != queue.Unfinished {
		return []queue.State{s}
	}
	return slices.DeleteFunc(slices.Clone(a.States), func(s queue.State) bool { return !slices.Contains(bulkstore.UnfinishedStates, s) })
}

// countOrApply counts the jobs of a plan, and carries it out if the caller expects that number.
func (c *call) countOrApply(plan admin.Plan, in manyJobs, count jobCount) error {
	if in.Searches() || in.Expect != nil || count.State == queue.Unfinished {
		plan.Counted = bulkstore.NewIDSet(countedLimit)
	}
	plan, err := c.operator().Count(c.ctx, plan)
	count.Jobs = plan.Total()
	switch {
	case err != nil:
	case in.Expect == nil:
		count.Counted, err = c.countedText(plan, count.State)
	case plan.Exceeds(*in.Expect):
		return countChanged.errorf("%d jobs match now, but you expected %d; nothing was changed", count.Jobs, *in.Expect)
	case in.Counted != "":
		err = c.keepToCounted(&plan, in.Counted)
	}
	if err != nil {
		return problemOf(err, false)
	}
	if in.Expect == nil {
		return c.reply(http.StatusOK, count)
	}
	return c.apply(plan, count)
}

// countedText returns the value of jobCount.Counted. It is the text form of the set of counted jobs, which is kept
// only for up to countedLimit jobs. For unfinished jobs, a dot and the time of the count follow.
func (c *call) countedText(plan admin.Plan, s queue.State) (string, error) {
	if plan.Counted == nil || plan.Total() == 0 {
		return "", nil
	}
	if s != queue.Unfinished {
		return plan.Counted.String(), nil
	}
	at, err := c.operator().CountedAt(c.ctx, plan)
	return plan.Counted.String() + "." + strconv.FormatInt(at.UnixMilli(), 10), err
}

// keepToCounted limits a plan to the jobs of a text from countedText.
func (c *call) keepToCounted(plan *admin.Plan, text string) error {
	set, millis, timed := strings.Cut(text, ".")
	plan.KeepTo(set)
	if !timed {
		return nil
	}
	return c.operator().Rewind(c.ctx, plan, time.UnixMilli(jobdata.ParseInt(millis)))
}

// apply carries out a plan. It sends a line of progress after the first step, and then about one each second.
func (c *call) apply(plan admin.Plan, count jobCount) error {
	line := actionProgress{Action: plan.Action.Name}
	var left []string
	var sent time.Time
	send := func(last bool) { // c.ctx ends the steps if the client has left
		switch {
		case !c.wantsOneValue():
			b, _ := encode(line) // strings and numbers
			c.stream(mediaLines, b)
		case last:
			count.actionProgress = &line
			b, _ := encode(count)
			c.stream(mediaJSON, b)
		default:
			c.stream(mediaJSON, []byte(" ")) // clients and proxies close a silent connection
		}
		sent = time.Now()
	}
	for step, err := range c.operator().Apply(c.ctx, plan) {
		line.Done, line.Failed = line.Done+int64(len(step.IDs)), line.Failed+len(step.Failed)
		if line.Refusal == "" && len(step.Failed) > 0 {
			line.Refusal = step.Failed[0].Err.Error()
		}
		line.Left += len(step.Left)
		left = append(left, step.Left[:min(len(step.Left), leftLimit-len(left))]...)
		if err == nil && c.stopping.Err() != nil {
			err = draining.errorf("the node stops; repeat the call at another node")
		}
		if err != nil && c.status == 0 && line.Done == 0 {
			return err
		} else if err != nil {
			line.Error = problemOf(err, true).Detail
			break
		}
		if time.Since(sent) > time.Second {
			send(false)
		}
	}
	line.Complete, line.LeftIDs = line.Error == "", left
	send(true)
	return nil
}
