package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// A thousand dead jobs usually have only a few reasons. So the page "Dead" does not list jobs, but one row for each
// cause: the jobs of one queue and kind whose errors differ only in numbers, ids and the like, which the page shows
// as "#". The rows come from the Monitor's snapshot. A filter that asks for more than a queue, a kind or a cause
// needs a search in Redis (deadsearch.go).

const (
	causesPerPage = 50
	uncounted     = -1 // the value of DeadGroup.LastHour if the deaths of the last hour are not known
)

type deadView struct {
	Groups             []deadRow
	Queues, Kinds      []string // suggestions for the fields of the filter
	Jobs, Others       int64    // the dead jobs that match, and the jobs whose causes are too rare to get a row
	Causes             int
	Previous, Next     int       // page numbers, or 0 if there is no such page
	List               string    // address of the list with the same filter
	ReadAt             time.Time // when the search ran; set only if its result is older than oldList
	Counting, Searches bool
	IsCut              bool // the search ran out of time, and has left out some queues
}

type deadRow struct {
	overview.DeadGroup
	Parts []string // the pieces of the error between the "#" marks
	Bars  string   // the SVG path of the last hour's deaths; "" if the filter selects only some jobs of the cause

	of selection // the filter of the page
}

// Address returns path with the selection of the jobs that the row counts.
func (g deadRow) Address(path string) string {
	return g.of.address(path, "queue", g.Queue, "cause", g.Cause)
}

func deadPage(r *request) error {
	r.Form.Set("state", string(queue.Dead))
	f, err := r.selection()
	if err != nil {
		return r.refuseFilter(err)
	}
	if r.search().Searches() { // only the list can show what has matched
		return r.redirect(f.address("/jobs"))
	}
	s := r.snapshot()
	v := deadView{
		Queues: suggestQueues(s), Kinds: suggestKinds(s), List: f.address("/jobs"),
		Counting: s.At.IsZero(), Searches: f.searches(),
	}
	var all int64
	for _, q := range s.Queues {
		if cmp.Or(f.queue, q.Name) == q.Name {
			all, v.Others, v.Counting = all+q.Dead, v.Others+q.OtherDead, v.Counting || q.Counting || q.CountingDead
		}
	}
	copied := f.takeCopiedCause(s)
	groups := where(s.Dead, f.fitsGroup)
	if !f.hasOnly("state", "queue", "kind", "cause") {
		found, err := r.searchDead(f, partWait)
		if err != nil {
			return err
		}
		groups = withDetails(found.Groups, groups)
		v.Others, v.IsCut, v.Counting = found.MoreJobs, found.isCut, v.Counting || found.isRunning
		if s.At.Sub(found.readAt) > oldList {
			v.ReadAt = found.readAt
		}
	}
	if copied != "" {
		groups = where(groups, func(g overview.DeadGroup) bool { return containsFold(g.Error, copied) })
		v.List = "" // a list cannot select several causes, so only each row has a link
	}
	for _, g := range groups {
		v.Jobs += g.Jobs
	}
	if v.Causes = len(groups); !v.Searches {
		v.Jobs = all
	}
	page := min(max(int(jobdata.ParseInt(r.value("page"))), 1), (len(groups)-1)/causesPerPage+1)
	if groups = groups[(page-1)*causesPerPage:]; len(groups) > causesPerPage {
		groups, v.Next = groups[:causesPerPage], page+1
	}
	v.Previous = page - 1
	v.Groups = view.Map(groups, func(g overview.DeadGroup) deadRow { return deadRowOf(g, f) })
	return r.render("dead", "Dead jobs", v)
}

// takeCopiedCause removes the error text from the filter and returns it, if the user has copied that text from a
// cause, as with "disk # is full". The jobs' own errors have real values in place of "#", so a search would not
// find them.
func (f *selection) takeCopiedCause(s *overview.Snapshot) (text string) {
	isCopied := strings.ContainsAny(f.Error, "#…") && slices.ContainsFunc(s.Dead, func(g overview.DeadGroup) bool { return containsFold(g.Error, f.Error) })
	if isCopied {
		text, f.Error = f.Error, ""
		f.params.Del("error")
	}
	return text
}

func containsFold(text, part string) bool {
	return strings.Contains(strings.ToLower(text), strings.ToLower(part))
}

// fitsGroup checks the conditions that all jobs of a cause meet or fail together.
func (f *selection) fitsGroup(g overview.DeadGroup) bool {
	fitsKind := f.Kinds == nil || slices.Contains(f.Kinds, g.Kind)
	return fitsKind && cmp.Or(f.queue, g.Queue) == g.Queue && cmp.Or(f.Cause, g.Cause) == g.Cause
}

// withDetails adds to the groups of a search what the snapshot knows of their causes. The deaths of the last hour
// stay only if the search has found all jobs of the cause.
func withDetails(found []queue.DeadGroup, known []overview.DeadGroup) []overview.DeadGroup {
	byCause := map[[2]string]overview.DeadGroup{}
	for _, g := range known {
		byCause[[2]string{g.Queue, g.Cause}] = g
	}
	return view.Map(found, func(matching queue.DeadGroup) overview.DeadGroup {
		g := byCause[[2]string{matching.Queue, matching.Cause}]
		if g.Jobs != matching.Jobs {
			g.LastHour = uncounted
		}
		g.DeadGroup = matching
		return g
	})
}

func deadRowOf(g overview.DeadGroup, of selection) deadRow {
	row := deadRow{DeadGroup: g, Parts: strings.SplitN(visible(cmp.Or(g.Error, "No error text")), "#", 20), of: of}
	if g.LastHour == uncounted {
		return row
	}
	most := float64(max(slices.Max(g.Hour[:]), 3))
	for i, n := range g.Hour {
		row.Bars += fmt.Sprintf("M%d 26v-%.1fh4V26z", 6*i, 0.6+24*float64(n)/most)
	}
	return row
}
