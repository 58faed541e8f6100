package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
)

const causesPerPage = 50

type deadView struct {
	Groups             []deadRow
	Queues, Kinds      []string // suggestions
	Jobs, Others       int64    // in all groups that match; in groups that are too small to be kept
	Causes             int
	Previous, Next     int    // pages, or 0
	List               string // address of the list with the same filter
	Counting, Searches bool
}

type deadRow struct {
	overview.DeadGroup
	Parts []string // of the error, between what differs from job to job
	Bars  string   // an SVG path
}

// Address returns path with the filter for the jobs of the group.
func (g deadRow) Address(path string) string {
	return link(path, "state", "dead", "queue", g.Queue, "cause", g.Cause)
}

func deadPage(r *request) error {
	f, err := r.jobFilter()
	if err != nil {
		return err
	}
	list := link(r.filterAddress("/jobs"), "state", "dead")
	if r.search().Searches() { // the causes of the snapshot know no payloads
		return r.redirect(list)
	}
	s := r.snapshot()
	v := deadView{
		Queues: suggestQueues(s), Kinds: suggestKinds(s), List: list,
		Counting: s.At.IsZero(), Searches: f.searches(),
	}
	var groups []*overview.DeadGroup
	for i := range s.Dead {
		if g := &s.Dead[i]; f.fitsGroup(g) {
			groups, v.Jobs = append(groups, g), v.Jobs+g.Jobs
		}
	}
	var all int64
	for _, q := range s.Queues {
		if cmp.Or(f.queue, q.Name) == q.Name {
			all, v.Others, v.Counting = all+q.Dead, v.Others+q.OtherDead, v.Counting || q.Counting || q.CountingDead
		}
	}
	if v.Causes = len(groups); !v.Searches {
		v.Jobs = all
	}
	page := min(max(int(store.ParseInt(r.value("page"))), 1), (len(groups)-1)/causesPerPage+1)
	if groups = groups[(page-1)*causesPerPage:]; len(groups) > causesPerPage {
		groups, v.Next = groups[:causesPerPage], page+1
	}
	v.Groups, v.Previous = view.Map(groups, deadRowOf), page-1
	return r.render("dead", "Dead jobs", v)
}

func (f *jobFilter) fitsGroup(g *overview.DeadGroup) bool {
	ahead, _ := f.Shift(g.Queue)
	return cmp.Or(f.queue, g.Queue) == g.Queue && cmp.Or(f.Cause, g.Cause) == g.Cause && !g.Last.Before(f.Since.Add(ahead)) &&
		(f.Kinds == nil || slices.Contains(f.Kinds, g.Kind)) &&
		(f.Error == "" || strings.Contains(strings.ToLower(g.Error), strings.ToLower(f.Error)))
}

func deadRowOf(g *overview.DeadGroup) deadRow {
	row := deadRow{DeadGroup: *g, Parts: strings.SplitN(visible(cmp.Or(g.Error, "No error text")), "#", 20)}
	most := float64(max(slices.Max(g.Hour[:]), 3))
	for i, n := range g.Hour {
		row.Bars += fmt.Sprintf("M%d 26v-%.1fh4V26z", 6*i, 0.6+24*float64(n)/most)
	}
	return row
}
