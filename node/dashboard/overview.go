package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The start page answers the question whether anything needs an operator. It shows the most urgent problems, a
// chart of all jobs, the first queues and the latest events. The full list of problems, and the buttons that
// silence a problem, are here too. So is the search field (findPage), which accepts the id of a job or any name.

func overviewRoutes() []route {
	return []route{
		{"GET /{$}", access.Read, overviewPage},
		{"GET /needs", access.Read, problemsPage},
		{"GET /audit", access.Read, auditPage},
		{"GET /find", access.Read, findPage},
		{"POST /silence", access.Operate, silence},
		{"POST /unsilence", access.Operate, unsilence},
	}
}

// firstOf returns up to n items.
func firstOf[T any](all []T, n int) []T { return all[:min(len(all), n)] }

// where returns a new slice with the items that match.
func where[T any](all []T, match func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !match(item) })
}

// matchesSearch reports whether one of the texts contains the parameter q, ignoring case.
func (r *request) matchesSearch(texts ...string) bool {
	return strings.Contains(strings.ToLower(strings.Join(texts, " ")), strings.ToLower(r.value("q")))
}

type overviewView struct {
	Lead     string
	Problems []overview.Problem
	Beside   bool // the problems are shown beside the chart, and not above it
	History  historyView
	Queues   []queueRow
	Events   []recentEvent
	Next     []queue.ScheduleInfo
}

func overviewPage(r *request) error {
	s := r.snapshot()
	next := where(s.Schedules, func(i queue.ScheduleInfo) bool { return len(i.Upcoming) > 0 })
	slices.SortStableFunc(next, func(a, b queue.ScheduleInfo) int { return a.Upcoming[0].Compare(b.Upcoming[0]) })
	return r.render("overview", s.Headline(), overviewView{
		overviewLead(s), firstOf(s.Problems, 5), !fitAboveChart(s), r.history(&s.Total), r.queueRows(firstOf(s.Queues, 8)), recentEvents(s, 5), firstOf(next, 5),
	})
}

// fitAboveChart reports whether the problems leave room for the chart on a screen of 1280 by 800.
func fitAboveChart(s *overview.Snapshot) bool {
	const lineLength, mostLines = 90, 8
	lines := min(len(s.Silenced), 2) // the link to them
	for _, p := range s.Problems {
		lines += 3 + len(p.Title)/lineLength + len(p.Detail)/lineLength // the frame of a card counts as one
		if showsAdvice(p) {
			lines += 1 + len(p.Advice)/lineLength
		}
	}
	return len(s.Problems) <= 2 && lines <= mostLines
}

func overviewLead(s *overview.Snapshot) string {
	if s.Counting.Nodes && s.Err != nil {
		return "The numbers appear when Redis answers."
	} else if s.Counting.Nodes {
		return "Kelpie is counting the jobs and nodes. The numbers appear in a moment."
	}
	text := nodesText(s)
	if all := len(s.Queues); all > 0 && !s.Counting.Queues {
		text = troubleText(len(where(s.Queues, hasTrouble)), all) + " " + text
	}
	if s.Counting.Any() {
		text += " Some numbers are still being counted."
	}
	for _, u := range s.Unknown {
		text += " " + u.String()
	}
	if s.Flows.Unchecked {
		text += " " + overview.UncheckedFlows
	}
	return text
}

func troubleText(troubled, queues int) string {
	if troubled == 0 {
		return "No queue has trouble."
	}
	of := "of " + plural(queues, "queue")
	return plural(troubled, of+" has", of+" have") + " trouble."
}

func problemsPage(r *request) error {
	s := r.snapshot()
	return r.render("problems", s.Headline(), paginate(r, slices.Concat(s.Problems, s.Silenced)))
}

// problem returns the problem whose key the request names. It fails if the problem is not limited to one queue and
// the caller may use only some queues.
func (r *request) problem() (overview.Problem, error) {
	r.awaitSnapshot()
	s := r.snapshot()
	for _, p := range slices.Concat(s.Problems, s.Silenced) {
		if p.Key != r.value("key") {
			continue
		}
		if p.Queue == "" || p.Rule == overview.RuleLine || p.Silence.Key == string(p.Rule) {
			return p, r.needAllQueues()
		}
		return p, nil
	}
	return overview.Problem{}, fail(http.StatusNotFound, "This node does not see that problem now.")
}

func silence(r *request) error {
	p, err := r.problem()
	if err != nil {
		return err
	}
	return r.askThen(question{
		Title: "Silence this problem?", Text: r.zone.local(p.Title) + " The overview hides it for everybody.", Button: "Silence",
		Fields: []field{{"For", "for", "1d", "such as 30m, 4h or 7d"}},
	}, func() error {
		d, err := input.Positive(r.value("for"))
		if err != nil {
			return wrongField("for", "%.40q %v", r.value("for"), err)
		}
		return r.finishAction(r.operator().Silence(r.ctx, p.Queue, p.Key, d, duration(d)), r.back())
	})
}

func unsilence(r *request) error {
	p, err := r.problem()
	if err != nil {
		return err
	} else if p.Silence.Key == "" {
		return r.done(r.back(), "The problem is not silenced.")
	}
	_, err = r.operator().Unsilence(r.ctx, p.Queue, p.Silence.Key)
	return r.finishAction(err, r.back())
}

// recentEvent is an action or the death of a node.
type recentEvent struct {
	At                     time.Time
	Icon, Class, Who, What string
}

func recentEvents(s *overview.Snapshot, n int) []recentEvent {
	all := view.Map(firstOf(s.AuditLog, n), func(a store.AuditEntry) recentEvent { return recentEvent{a.At, "user", "soft", a.Who, auditText(a)} })
	for _, d := range firstOf(s.Deaths, n) {
		if d.Jobs > 0 {
			all = append(all, recentEvent{d.RecoveredAt, "retry", "c-done", "", fmt.Sprintf("The sweeper recovered %s of %s", plural(d.Jobs, "job"), d.Node())})
		}
		all = append(all, recentEvent{d.At, "dead", "c-dead", d.Node(), "was declared dead"})
	}
	slices.SortStableFunc(all, func(a, b recentEvent) int { return b.At.Compare(a.At) })
	return firstOf(all, n)
}

type searchResult struct{ What, Name, Note, URL string }

// findPage serves the search field. If exactly one job, flow, queue or other thing has the given name, it redirects
// there. Otherwise it lists everything whose name contains the text. If nothing matches, it redirects to a search
// of the jobs' metadata or payloads.
func findPage(r *request) error {
	r.awaitSnapshot()
	s, text := r.snapshot(), r.value("q")
	var all []searchResult
	if jobdata.CheckID(text) == nil {
		homes, err := overview.Cached(r.ctx, r.monitor, "find "+text, func(ctx context.Context, c *queue.Client) ([][]string, error) {
			return store.Of(c).FindQueues(ctx, text)
		})
		if away := store.AwayQueues(err); away != nil { // the snapshot may not know it yet
			marked := *s
			marked.Away, r.seen = where(away, r.caller.MayUse), &marked
		} else if err != nil {
			return err
		}
		for _, name := range where(homes[0], r.caller.MayUse) {
			all = append(all, searchResult{"Job", text, "in " + name, jobURL(name, text)})
		}
	}
	if s.Flows.Used {
		if f, err := r.flow(text); err == nil { // an error must not keep the search from finding other things
			all = append(all, searchResult{"Flow", text, string(f.State), flowURL(text)})
		}
	}
	for _, q := range s.Queues {
		all = append(all, searchResult{"Queue", q.Name, q.Trouble, queueURL(q.Name)})
	}
	var kinds []string
	for _, n := range s.Nodes {
		all, kinds = append(all, searchResult{"Node", n.Name, string(n.State), "/nodes#node-" + n.Name}), append(kinds, n.Kinds...)
	}
	for _, kind := range slices.Compact(slices.Sorted(slices.Values(kinds))) {
		all = append(all, searchResult{"Kind", kind, "", link("/jobs", "kind", kind)})
	}
	for _, i := range s.Schedules {
		all = append(all, searchResult{"Schedule", i.Name, i.Cron, "/schedules/" + i.Name})
	}
	isExact := func(f searchResult) bool { return f.Name == text }
	all = where(all, func(f searchResult) bool { return r.matchesSearch(f.Name) })
	if !slices.ContainsFunc(all, isExact) { // expensive: these searches read all dead jobs and all groups
		causes, err := r.findErrors(text)
		if err != nil {
			return err
		}
		groups, err := r.findGroups(text)
		if err != nil {
			return err
		}
		all = slices.Concat(all, groups, causes)
	}
	if exact := where(all, isExact); len(exact) == 1 {
		return r.redirect(exact[0].URL)
	}
	if searches := r.searchesFor(text); len(all) == 0 && searches != nil && len(r.snapshot().Away) == 0 {
		return r.redirect(searches[0].URL)
	}
	return r.render("find", "Find", paginate(r, all))
}
