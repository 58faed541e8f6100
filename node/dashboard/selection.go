package dashboard

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// Suppose that the page "Dead" is filtered to 20 jobs that died in the last 10 minutes, while 1,176 older jobs have
// the same error. The page's count, its link to the list, the confirmation of its Retry button and the retry itself
// must all mean these 20. So each of them starts from the selection, which is the filter in the parameters of the
// request. Links to these jobs come from selection.address, which keeps every parameter.

// selection is the jobs that the parameters of a request select. Empty fields match all jobs.
type selection struct {
	queue.Filter
	state       queue.State
	queue, node string

	given  admin.Selection
	params url.Values
	now    time.Time // the time from which the parameter "since" counts back
}

// filterParams are the parameters of a selection, besides "payload" and "meta". "kind" and the names after it are
// fields of admin.Selection.
var filterParams = []string{"state", "queue", "node", "kind", "group", "error", "cause", "failed", "since"}

// selection reads and checks the parameters of the request. Its error names the field.
func (r *request) selection() (selection, error) {
	search := r.search()
	s := selection{params: url.Values{"meta": search.Meta}, now: r.redisTime()}
	if search.Payload != "" {
		s.params.Set("payload", search.Payload)
	}
	for _, name := range filterParams {
		if value := r.value(name); value != "" {
			s.params.Set(name, value)
		}
	}
	s.state, s.queue, s.node = queue.State(s.params.Get("state")), s.params.Get("queue"), s.params.Get("node")
	s.given = admin.Select(s.params.Get)
	s.given.Payload, s.given.Meta = search.Payload, search.Meta
	// a confirmation counts "since" from the same time as its question did
	if asked := jobdata.ParseInt(r.PostForm.Get("now")); asked > 0 {
		s.now = time.UnixMilli(asked)
	}
	if err := s.check(r); err != nil {
		return s, err
	}
	s.Filter = s.given.Filter(s.now, r.snapshot().Ahead)
	return s, nil
}

func (s selection) check(r *request) error {
	if s.given.Searches() {
		if err := r.need(access.Payload); err != nil {
			return err
		}
	}
	if _, wrong := input.Duration(s.given.Since); wrong != nil && s.given.Since != "" {
		return wrongField("since", "Since %.40q %v.", s.given.Since, wrong)
	}
	if s.state != "" && !slices.Contains(queue.States, s.state) {
		return wrongField("state", "State %.40q must be one of %v.", s.state, queue.States)
	}
	if faults := s.given.Faults(); faults != nil {
		return wrongField(faults[0].Field, "%s %.120q: %v", faults[0].Field, faults[0].Value, faults[0].Rule)
	}
	if s.queue != "" {
		return inField("queue", r.mayUse(s.queue))
	}
	return nil
}

// address returns path with all parameters of the selection. Pairs of names and values narrow it.
func (s selection) address(path string, pairs ...any) string {
	return link(path+"?"+s.params.Encode(), pairs...)
}

// pinTime adds the time of the selection to the fields of a question.
func (s selection) pinTime(hidden url.Values) {
	hidden.Set("now", strconv.FormatInt(s.now.UnixMilli(), 10))
}

// redisTime returns the time of the snapshot, or this node's own time before the first snapshot.
func (r *request) redisTime() time.Time { return cmp.Or(r.snapshot().At, time.Now()) }

// hasOnly reports whether the selection has no other parameters than these.
func (s selection) hasOnly(names ...string) bool {
	for name, values := range s.params {
		if len(values) > 0 && !slices.Contains(names, name) {
			return false
		}
	}
	return true
}

// searches reports whether the selection looks at each job, so that the counts of queues do not apply.
func (s selection) searches() bool { return !s.hasOnly("state", "queue") }

func (s selection) allows(state queue.State) bool {
	fitsNode := s.node == "" || state == queue.Active
	return fitsNode && cmp.Or(s.state, state) == state
}

func jobsIn(q *queue.QueueInfo, s queue.State) int64 {
	return [...]int64{q.Active, q.Waiting, q.Delayed, q.Dead, q.Completed, q.Cancelled}[slices.Index(listedStates, s)]
}

// queuesWith returns the sorted names of the queues that can have matching jobs in a state.
func (s selection) queuesWith(snapshot *overview.Snapshot, state queue.State) (names []string) {
	for _, q := range snapshot.Queues {
		mayHaveJobs := q.Counting || jobsIn(&q.QueueInfo, state) > 0
		if s.allows(state) && cmp.Or(s.queue, q.Name) == q.Name && !q.Away && mayHaveJobs {
			names = append(names, q.Name)
		}
	}
	slices.Sort(names)
	return names
}

// words describes the selection, without its queue and state. The audit log must not get the texts of a search in
// payloads or metadata, so it passes false for withTexts.
func (s selection) words(snapshot *overview.Snapshot, withTexts bool) string {
	var words []string
	for _, c := range [][2]string{{"kind", "of kind %s"}, {"group", "in group %s"}, {"node", "on node %.100s"}, {"error", "with “%.100s” in the error"}} {
		if value := s.params.Get(c[0]); value != "" {
			words = append(words, fmt.Sprintf(c[1], value))
		}
	}
	if age, err := input.Duration(s.given.Since); err == nil {
		words = append(words, cmp.Or(timeWords[s.state], "enqueued, due or ended in the last")+" "+duration(age))
	}
	if s.HasFailed != nil {
		words = append(words, map[bool]string{true: "with a failed attempt", false: "without a failed attempt"}[*s.HasFailed])
	}
	if i := slices.IndexFunc(snapshot.Dead, func(g overview.DeadGroup) bool { return g.Cause == s.Cause }); i >= 0 {
		words = append(words, fmt.Sprintf("with cause %s (%s: “%s”)", s.Cause, snapshot.Dead[i].Kind, snapshot.Dead[i].Error))
	} else if s.Cause != "" {
		words = append(words, "with cause "+s.Cause)
	}
	search := s.given
	if withTexts && search.Payload != "" { // SearchWords would escape the quotes of JSON
		words = append(words, "with “"+view.Visible(search.Payload)+"” in the payload")
		search.Payload = ""
	}
	for _, part := range search.SearchWords(withTexts) {
		words = append(words, "with "+part)
	}
	return strings.Join(words, ", ")
}

// timeWords say which time of a job the parameter "since" looks at.
var timeWords = map[queue.State]string{
	queue.Active: "enqueued in the last", queue.Waiting: "enqueued in the last", queue.Delayed: "due from now on or in the last",
	queue.Dead: "that died in the last", queue.Completed: "completed in the last", queue.Cancelled: "cancelled in the last",
}

// wrongFilter is the page Jobs or Dead with only its filter, after a wrong value.
type wrongFilter struct {
	Path, Text, Field string
	Queues, Kinds     []string // suggestions
}

// refuseFilter shows the filter of a page again, with all that was typed.
func (r *request) refuseFilter(err error) error {
	status, title, text := r.explain(err)
	return r.renderStatus(status, "filter", title, wrongFilter{r.URL.Path, text, fieldOf(err), suggestQueues(r.snapshot()), suggestKinds(r.snapshot())})
}
