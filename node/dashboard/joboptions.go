package dashboard

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

// The buttons of a job list are defined here, with the texts of their confirmations. Some confirmations also offer
// options, such as spreading a retry over two hours. For each such action, one function adds the fields to the
// confirmation (offer...), and another reads the user's values (read...). jobactions.go counts the jobs and carries
// out the action.

// The actions on many jobs.
var (
	retryJobs = jobAction{
		JobAction: admin.Retry, path: "/jobs/retry", verb: "Retry", past: "Retried",
		effect: "Each gets all its attempts again.", rule: "Only dead jobs can be retried.",
		read: readRetry, offer: offerRetry,
	}
	runJobs = jobAction{
		JobAction: runOver(0), path: "/jobs/run", verb: "Run", after: " now", past: "Rescheduled",
		effect: "They will not wait for their due time. A job that waits for a signal goes on waiting.", rule: "Only delayed jobs can be run now.",
		read: readRun, offer: offerRun,
	}
	editJobs = jobAction{
		JobAction: admin.EditWith(queue.Edit{}), path: "/jobs/edit", verb: "Edit", past: "Edited",
		effect: "An empty field changes nothing. Dead jobs stay dead until you retry them.", rule: "Only waiting, delayed and dead jobs can be edited.",
		read: readEdit, offer: offerEdit,
	}
	moveJobs = jobAction{
		JobAction: editJobs.JobAction, path: "/jobs/move", verb: "Move", past: "Moved",
		effect: "They keep their ids, states and options.", rule: "Only waiting, delayed and dead jobs can be moved.",
		read: readEdit, offer: offerMove,
	}
	cancelJobs = jobAction{
		JobAction: admin.Cancel, path: "/jobs/cancel", verb: "Cancel", past: "Cancelled", harms: true,
		effect: "A cancelled job never runs again. The handler of an active job is told to stop.",
		rule:   "Only waiting, delayed and active jobs can be cancelled.",
	}
	removeJobs = jobAction{
		JobAction: admin.Remove, path: "/jobs/remove", verb: "Remove", past: "Removed", harms: true,
		effect: "Payloads and errors are deleted too. You cannot undo this.", rule: "An active job must be cancelled first.",
	}
)

func readRetry(r *request) (_ admin.JobAction, sequel string, _ error) {
	over, wrongOver := r.over()
	priority, wrongPriority := r.number("priority", 0, 9)
	o := queue.RetryOptions{Over: over, Priority: priority, FromStart: r.fromStart()}
	err := cmp.Or(wrongOver, wrongPriority)
	if admin.EditsJobs(o) {
		err = cmp.Or(r.need(access.Operate), err)
	}
	if over > 0 {
		sequel += " The starts are spread over " + duration(over) + "."
	}
	if priority != nil {
		sequel += " The priority is now " + strconv.Itoa(*priority) + "."
	}
	if o.FromStart {
		sequel += " Saved values and signals were deleted."
	}
	return admin.RetryWith(o), sequel, err
}

func offerRetry(r *request, q *question, jobs int) {
	if r.selectsAll() {
		q.Button = "Retry"
		q.Fields = []field{limitField}
	}
	if jobs > 1 {
		q.Fields = append(q.Fields, field{"Spread over", "over", "", "such as 2h. If empty, all wait at once."})
	}
	if !r.caller.Has(access.Operate) {
		return
	}
	if jobs > 1 {
		q.Fields = append(q.Fields, field{"Priority", "priority", "", "0 to 9. Below 5, new jobs go first. If empty, they keep theirs."})
	}
	q.Boxes = []field{{"From the start", "from_start", "", "Deletes saved values and signals, so all work is done again."}}
}

func (r *request) fromStart() bool { return r.value("from_start") == "yes" }

// limitField lets the user try an action on a few jobs first. It begins empty, because a prefilled count would be
// outdated if the page has to ask again.
var limitField = field{"At most", "limit", "", "jobs, to try a few first. If empty, all."}

func (r *request) over() (time.Duration, error) {
	text := r.value("over")
	d, err := input.Duration(cmp.Or(text, "0s"))
	if err != nil {
		return 0, wrongField("over", "%.40q %v", text, err)
	}
	return d, nil
}

// runOver returns the action that makes delayed jobs due within the duration over. It leaves waiting jobs alone,
// because they would lose their position in the queue.
func runOver(over time.Duration) admin.JobAction {
	a := admin.RescheduleWith(0, time.Time{}, over)
	a.States = []queue.State{queue.Delayed}
	return a
}

func readRun(r *request) (_ admin.JobAction, sequel string, _ error) {
	over, err := r.over()
	if over > 0 {
		return runOver(over), " The starts are spread over " + duration(over) + ".", err
	}
	return runOver(0), " Each is due now.", err
}

func offerRun(r *request, q *question, jobs int) {
	if r.selectsAll() {
		q.Button = "Run now"
		q.Fields = []field{limitField}
	}
	if r.selectsAll() && r.value("failed") == "" {
		q.Text += " This includes jobs that were planned for later. The list Retries leaves them out."
	}
	if jobs > 1 {
		q.Fields = append(q.Fields, field{"Spread over", "over", "", "such as 10m. If empty, all are due at once."})
	}
}

func readEdit(r *request) (_ admin.JobAction, sequel string, _ error) {
	priority, err := r.number("set_priority", 0, 9)
	e := queue.Edit{Kind: r.value("set_kind"), Queue: r.value("set_queue"), Priority: priority}
	if e.Kind != "" {
		err = cmp.Or(err, inField("set_kind", jobdata.CheckName("kind", e.Kind)))
	}
	if e.Queue != "" {
		err = cmp.Or(err, inField("set_queue", r.mayUse(e.Queue)))
	}
	if err == nil && r.confirmed() && e.Kind == "" && e.Queue == "" && e.Priority == nil {
		err = fail(http.StatusBadRequest, "Give a new value.")
	}
	a := admin.EditWith(e)
	return a, " Each has the " + a.Words + ".", err
}

func offerEdit(r *request, q *question, jobs int) {
	offerMove(r, q, jobs)
	q.Fields = []field{
		{"New kind", "set_kind", "", ""},
		q.Fields[0],
		{"New priority", "set_priority", "", "0 to 9"},
	}
	q.Suggestions["set_kind"] = suggestKinds(r.snapshot())
}

func offerMove(r *request, q *question, _ int) {
	q.Fields = []field{{"New queue", "set_queue", "", ""}}
	q.Suggestions = map[string][]string{"set_queue": suggestQueues(r.snapshot())}
}
