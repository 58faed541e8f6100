package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The page "Jobs" lists the jobs that match a filter, each with a short status such as "for 3 s on vm2". Reading
// that list can be slow, but the page should appear at once. So if the jobs are not there after 10 ms, the page is
// sent without them, and its next update brings them. joblist.go reads the list, and jobactions.go handles the
// buttons.

const (
	listWait    = 10 * time.Millisecond // after this time, the page is sent without its jobs
	oldList     = 5 * time.Second       // a cached list that is older shows when it was read
	suggestions = 100                   // the most suggestions for an input field
)

func jobRoutes() []route {
	const job = " /queues/{queue}/jobs/{id}"
	all := []route{
		{"GET /jobs", access.Read, jobsPage},
		{"GET /dead", access.Read, deadPage},
		{"GET" + job, access.Read, jobPage},
		{"GET" + job + "/payload", access.Payload, download("payload", func(j queue.Record) []byte { return j.Payload })},
		{"GET" + job + "/result", access.Read, download("result", func(j queue.Record) []byte { return j.Result })},
		{"GET" + job + "/output", access.Read, downloadOutput},
		{"GET" + job + "/saved", access.Payload, download("saved", func(j queue.Record) []byte { return jsonObject(view.SavedOf(j).Values) })},
		{"GET" + job + "/signals", access.Payload, download("signals", func(j queue.Record) []byte { return jsonObject(view.SavedOf(j).Signals) })},
		{"POST" + job + "/run", access.Operate, runJobNow},
	}
	for _, a := range []jobAction{retryJobs, runJobs, editJobs, moveJobs, cancelJobs, removeJobs} {
		all = append(all, route{"POST " + a.path, a.role(), a.serve})
	}
	return all
}

type jobsView struct {
	Tabs              []stateTab
	Rows              []jobRow
	Actions           []jobButton
	Queues, Kinds     []string // suggestions for the fields of the filter
	First, Next       string   // the address of the first page; the cursor of the next one
	Order, Lead       string
	Reached           string    // how far a search has come, if it ran out of time
	IsLive            bool      // the list updates itself
	Matches           int64     // the number of matching jobs; 0 if unknown
	ReadAt            time.Time // set only if the list is older than oldList
	Searches, Reading bool
}

type stateTab struct {
	State queue.State
	Label string
	Jobs  int64
}

type jobButton struct{ Label, Address string }

type jobRow struct {
	queue.Record
	Attempt      int // the number of the current, next or last attempt
	Used         int // the number of attempts to show, from view.AttemptsUsed
	Status, Note string
	Preview      string // the start of the payload

	InPayload, InError *match // what the filter of the list has found
}

// WasCut reports that a cancel has ended the last attempt.
func (j jobRow) WasCut() bool { return view.CancelledWhileRunning(j.Record) }

// HidesAttempts reports that the number of attempts is not known.
func (j jobRow) HidesAttempts() bool { return view.HidesAttempts(j.Record) }

var listOrders = map[queue.State]string{
	"":              "Active jobs come first.",
	queue.Active:    "The longest running come first.",
	queue.Waiting:   "The next to run come first.",
	queue.Delayed:   "The next due come first.",
	queue.Dead:      "The newest come first.",
	queue.Completed: "The newest come first, among those with the same retention.",
	queue.Cancelled: "The newest come first, among those with the same retention.",
}

// order returns the text below the list.
func (f selection) order(s *overview.Snapshot) string {
	switch text := listOrders[f.state]; {
	case f.state == "" || f.queue != "":
		return text
	case !f.merges(f.state):
		return "By queue. " + text
	case len(f.queuesWith(s, f.state)) > mergedQueues:
		return fmt.Sprintf("%d queues at a time. %s", mergedQueues, text)
	default:
		return text
	}
}

func jobsPage(r *request) error {
	if r.waitsForJobs() {
		r.awaitSnapshot()
	}
	f, err := r.selection()
	if err != nil {
		return r.refuseFilter(err)
	}
	list, ready, err := r.readJobs(f)
	if err != nil {
		return err
	}
	s := r.snapshot()
	v := jobsView{
		Lead: f.lead(s), Tabs: f.stateTabs(s), Queues: suggestQueues(s), Kinds: suggestKinds(s),
		First: f.address("/jobs"), Next: list.next, Order: f.order(s), Searches: f.searches(), Reading: !ready,
		Reached: list.reached(), IsLive: !ready || !r.search().Searches(), Actions: r.jobButtons(f),
	}
	v.Rows = view.Map(list.jobs, func(j queue.Record) jobRow {
		ref := jobdata.JobRef{Queue: j.Queue, ID: j.ID}
		row := r.jobRow(j, list.stopping[ref], list.readAt.Add(s.Ahead(j.Queue)))
		row.InPayload, row.InError = list.matches[ref], f.errorMatch(j)
		return row
	})
	if s.At.Sub(list.readAt) > oldList {
		v.ReadAt = list.readAt
	}
	if v.Next == "" && r.value("cursor") == "" {
		v.Matches = int64(len(v.Rows))
	} else if !v.Searches && !s.Counting.Queues {
		v.Matches = v.Tabs[1+slices.Index(listedStates, f.state)].Jobs
	}
	return r.render("jobs", "Jobs", v)
}

// jobButtons returns the buttons for the actions that the caller may use, and that apply to some job of the list.
func (r *request) jobButtons(f selection) []jobButton {
	all := []jobAction{retryJobs}
	if f.state == queue.Delayed { // other lists do not tell retries from planned jobs
		all = append(all, runJobs)
	}
	if r.needToEdit() == nil {
		all = append(all, editJobs)
	}
	hasJobs := func(state queue.State) bool { return len(f.queuesWith(r.snapshot(), state)) > 0 }
	all = where(append(all, cancelJobs, removeJobs), func(a jobAction) bool {
		return r.need(a.role()) == nil && slices.ContainsFunc(a.States, hasJobs)
	})
	return view.Map(all, func(a jobAction) jobButton { return jobButton{a.verb + a.after, f.address(a.path)} })
}

// FilterSummary describes the filter of the page while its fields are folded. It may be "".
func (f frame) FilterSummary() string {
	s, _ := f.r.selection() // the page says what is wrong
	return s.words(f.Snapshot, true)
}

// lead returns the text below the heading, or "".
func (f selection) lead(s *overview.Snapshot) string {
	if f.Cause != "" {
		for _, g := range s.Dead {
			if g.Cause == f.Cause && cmp.Or(f.queue, g.Queue) == g.Queue {
				return "Jobs of kind " + g.Kind + " with one cause. " + g.ErrorSentence()
			}
		}
		return "Jobs with the cause " + f.Cause + "."
	}
	if f.state == queue.Completed || f.state == queue.Cancelled {
		return "Completed and cancelled jobs stay for their retention. Without one, only those with their own id or an idempotency key are listed, for 10 minutes, and those with output, for a minute."
	}
	return ""
}

// waitsForJobs reports whether the page must wait until its jobs are read. That is so for an update by the script,
// and for the second request of a browser without JavaScript. A page with the notice of an action waits too,
// because a second request would lose the notice. So does a search, because its list is not updated later.
func (r *request) waitsForJobs() bool {
	return r.isRefresh() || r.value("wait") != "" || r.hasNotice() || r.search().Searches()
}

// readJobs returns the jobs of the page from the cache. Unless waitsForJobs is true, it gives up after listWait,
// and ready is false. The read then continues, and a later request gets its result.
func (r *request) readJobs(f selection) (l jobList, ready bool, err error) {
	s := r.snapshot()
	at, err := parseJobCursor(r.value("cursor"))
	if err != nil || s.At.IsZero() {
		return l, false, cmp.Or(err, s.Err)
	}
	if r.isRefresh() && r.search().Searches() && !slices.Contains(strings.Fields(r.Header.Get("Kelpie-Part")), "jobs") {
		return l, false, nil // the page has its list already
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	if !r.waitsForJobs() {
		defer time.AfterFunc(listWait, cancel).Stop()
	}
	key := fmt.Sprintln(f.address("/jobs"), r.caller.Queues, s.Away, at)
	l, err = cachedUntilReload(ctx, r, key, func(ctx context.Context, c *queue.Client) (jobList, error) {
		l, err := f.list(ctx, c, s, at)
		if err == nil {
			err = cmp.Or(l.readStopping(ctx, store.Of(c)), l.readMatches(ctx, store.Of(c), f.Payload))
		}
		return l, err
	})
	if err != nil && ctx.Err() != nil {
		return jobList{}, false, nil
	}
	return l, true, err
}

func (f selection) stateTabs(s *overview.Snapshot) []stateTab {
	q := &s.Total
	if f.queue != "" {
		q = cmp.Or(s.Queue(f.queue), &overview.Queue{})
	}
	all := []stateTab{{Label: "All"}}
	for _, state := range listedStates {
		n := jobsIn(&q.QueueInfo, state)
		all = append(all, stateTab{state, strings.ToUpper(string(state[:1])) + string(state[1:]), n})
		all[0].Jobs += n
	}
	return all
}

func suggestQueues(s *overview.Snapshot) []string {
	return view.Map(s.Queues[:min(len(s.Queues), suggestions)], func(q *overview.Queue) string { return q.Name })
}

func suggestKinds(s *overview.Snapshot) (kinds []string) {
	for _, n := range s.Nodes {
		kinds = append(kinds, n.Kinds...)
	}
	for _, w := range s.Workers { // the snapshot hides the kinds of a worker that also serves a hidden queue
		kinds = append(kinds, where(w.Kinds, func(kind string) bool { return kind != jobdata.AnyKind })...)
	}
	slices.Sort(kinds)
	kinds = slices.Compact(kinds)
	return kinds[:min(len(kinds), suggestions)]
}

func (r *request) jobRow(j queue.Record, isStopping bool, now time.Time) jobRow {
	row := jobRow{Record: j, Attempt: j.Attempts, Used: view.AttemptsUsed(j), Status: r.jobStatus(&j, now), Preview: view.PayloadStart(j)}
	hasNoAttemptLeft := j.State == queue.Dead || j.State == queue.Cancelled
	if !hasNoAttemptLeft || row.WasCut() {
		row.Attempt++
	}
	if isStopping {
		row.Status += "; " + view.Stopping
	}
	if p := j.Progress; p != nil {
		row.Note = excerpt(strings.TrimSuffix(fmt.Sprintf("%.0f %%: %s", p.Percent, p.Text), ": "), 300)
	} else if len(j.Errors) > 0 && j.State != queue.Completed {
		row.Note = causeLine(j.Errors[0].Error)
	}
	return row
}

// jobStatus returns the text that follows the name of a job's state, such as "for 3 s on vm2" after "active".
func (r *request) jobStatus(j *queue.Record, now time.Time) string {
	switch j.State {
	case queue.Active:
		return "for " + duration(now.Sub(j.StartedAt())) + " on " + cmp.Or(j.Worker, j.Node())
	case queue.Delayed:
		if j.WaitsFor != "" {
			return "for the signal " + j.WaitsFor + ", at most until " + r.zone.clock(j.DueAt)
		}
		until, why := "until "+r.zone.clock(j.DueAt), obstacle(r.snapshot(), j)
		if j.SnoozedForTurn {
			until = "for a turn among the retries of its kind " + until
		} else if len(j.Errors) > 0 {
			until = "for a retry " + until
		} else if why != noHandler { // nodes postpone such a job
			until = "as planned " + until
		}
		return until + ", " + cmp.Or(why, "in "+duration(j.DueAt.Sub(now)))
	case queue.Waiting:
		since := j.DueAt
		if len(j.Errors) > 0 {
			since = j.Errors[0].At
		}
		if at := jobdata.ResumedAt(j.Saved, now); at.After(since) {
			since = at
		}
		return strings.TrimSuffix("since "+r.zone.clock(since)+", "+obstacle(r.snapshot(), j), ", ")
	case queue.Dead:
		return "since " + r.zone.seconds(j.FinishedAt)
	}
	text := "at " + r.zone.seconds(j.FinishedAt)
	if j.State == queue.Completed && !j.StartedAt().IsZero() {
		text += ", ran " + duration(max(j.FinishedAt.Sub(j.StartedAt()), 0))
	}
	if view.CancelledWhileRunning(*j) {
		text += ", after it had run for " + duration(max(j.FinishedAt.Sub(j.StartedAt()), 0))
	}
	if view.HasOnlyID(*j) {
		text += ", " + view.NotKept
	}
	return text
}

const noHandler = "no node has a handler for its kind"

// obstacle says why a job cannot start when it is due. Unlike stuck.OfJob, it does not call Redis.
func obstacle(s *overview.Snapshot, j *queue.Record) string {
	switch q := s.Queue(j.Queue); {
	case q == nil || s.Counting.Nodes:
		return ""
	case q.Paused:
		return "its queue is paused"
	case !s.Served.Queue(j.Queue):
		return "no node serves its queue"
	case !s.Served.Kind(j.Queue, j.Kind):
		return noHandler
	case j.State == queue.Waiting && q.Limit > 0 && q.Active >= q.Limit:
		return "its queue is at its limit"
	}
	return ""
}
