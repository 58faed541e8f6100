package dashboard

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/queue"
)

// A queue can divide its jobs into groups, such as one for each tenant, and there may be 100,000 of them. The page
// of a queue therefore lists only the groups that matter: the largest, and those that are blocked or paused. An
// operator can search for any other group by name, there or in the search field ("Find"), and can pause, resume or
// limit a group.

const (
	groupsShown   = 50 // the most rows for each of: blocked groups, largest groups, further paused groups
	groupsFound   = 10 // the most groups of one queue that the search field lists
	findGroupsFor = 2 * time.Second
)

// groupRoutes take the group as a parameter, because browsers and proxies change some names in a path.
func groupRoutes() []route {
	return []route{
		{"POST /queues/{queue}/groups/pause", access.Operate, withGroup(pauseGroup)},
		{"POST /queues/{queue}/groups/resume", access.Operate, withGroup(resumeGroup)},
		{"POST /queues/{queue}/groups/limit", access.Operate, withGroup(limitGroup)},
		{"POST /queues/{queue}/groups/reset", access.Operate, withGroup(resetGroup)},
	}
}

// groupsView is the list of groups on the page of a queue.
type groupsView struct {
	Rows     []groupRow
	Matches  int    // how many groups match the search
	Partial  bool   // too many groups match to count them
	Unsorted int64  // waiting jobs that no node has sorted into their groups
	Trouble  string // why there are no rows yet, or ""
}

type groupRow struct {
	queuestore.RankedGroup
	Limits  string
	HasOwn  bool // the group's limit, rate or weight differs from the queue's default
	Stopped bool // the group is paused or held, so it can be resumed
}

// groups lists the groups whose name contains the parameter q. The search through all groups and the figures of the
// rows are cached separately. The cache repeats a costly read rarely, and so the figures stay current also while the
// search of 100,000 groups is repeated only once a minute.
func (r *request) groups(q *overview.Queue) groupsView {
	part := r.value("q")
	key := q.Name + " " + part
	found, err := readSoon(r, "group search "+key, func(ctx context.Context, c *queue.Client) (queuestore.GroupSearch, error) {
		return queuestore.Of(c).SearchGroups(ctx, q.Name, part, groupsShown)
	})
	var v groupsView
	if err == nil {
		v, err = readSoon(r, "groups "+key, func(ctx context.Context, c *queue.Client) (groupsView, error) {
			return readGroups(ctx, store.Of(c), q.QueueInfo, part, found)
		})
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return groupsView{Trouble: "The groups are still being counted."}
	} else if err != nil {
		return groupsView{Trouble: "The groups cannot be read now."}
	}
	return v
}

// readSoon is overview.Cached for a part of a page that a refresh can bring later.
func readSoon[T any](r *request, key string, read func(context.Context, *queue.Client) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(r.ctx, partWait)
	defer cancel()
	return overview.Cached(ctx, r.monitor, key, read)
}

// readGroups reads the groups that a search has found. It adds blocked and paused groups however small they are,
// because they wait for an operator.
func readGroups(ctx context.Context, s *store.Store, q queue.QueueInfo, part string, found queuestore.GroupSearch) (groupsView, error) {
	names := slices.Clone(found.Names)
	for state, count := range map[queue.GroupState]int64{queue.GroupBlocked: q.BlockedGroups, queue.GroupPaused: q.PausedGroups} {
		if !found.Partial || count == 0 {
			continue
		}
		stopped, err := s.StoppedGroups(ctx, q.Name, state, groupsShown)
		if err != nil {
			return groupsView{}, err
		}
		names = append(names, view.Map(stopped, func(g queue.GroupInfo) string { return g.Name })...)
	}
	all, err := queuestore.Of(s).RankGroups(ctx, q.Name, part, names)
	if err != nil {
		return groupsView{}, err
	}
	blocked := where(all, func(g queuestore.RankedGroup) bool { return g.State == queue.GroupBlocked })
	others := where(all, func(g queuestore.RankedGroup) bool { return g.State != queue.GroupBlocked })
	largest := firstOf(others, groupsShown)
	paused := where(others[len(largest):], func(g queuestore.RankedGroup) bool { return g.State == queue.GroupPaused })
	v := groupsView{Matches: len(all), Partial: found.Partial}
	v.Rows = view.Map(slices.Concat(firstOf(blocked, groupsShown), largest, firstOf(paused, groupsShown)), func(g queuestore.RankedGroup) groupRow {
		return groupRow{g, limitsText(int64(g.Limit), g.Rate, g.Weight), hasOwnValues(q, g.GroupInfo), !g.PausedAt.IsZero() || g.State == queue.GroupHeld}
	})
	v.Unsorted, err = s.Unsorted(ctx, q.Name)
	return v, err
}

// findGroups returns the largest groups whose name contains text, in the queues that the caller may see. It gives up
// after findGroupsFor. A queue that it could not search gets a result that leads to the search on that queue's page.
func (r *request) findGroups(text string) ([]searchResult, error) {
	if jobdata.CheckGroup(text) != nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, findGroupsFor)
	defer cancel()
	queues := where(r.snapshot().Queues, func(q *overview.Queue) bool { return q.Grouped })
	// Queues with few groups come first, so that a queue with very many cannot use up their time.
	slices.SortStableFunc(queues, func(a, b *overview.Queue) int { return cmp.Compare(a.Lanes, b.Lanes) })
	var found, missed []searchResult
	for _, q := range queues {
		search := func(part string) string { return link(queueURL(q.Name), "q", part) + "#groups" }
		groups, more, err := queuestore.Of(r.client).LargestGroups(ctx, q.Name, text, groupsFound)
		if err != nil {
			missed = append(missed, searchResult{"Groups", "Groups of " + q.Name, "not searched yet; the page of the queue searches them", search(text)})
			continue
		}
		for _, g := range groups {
			jobs := plural(g.Backlog(), "waiting job")
			if g.Unsorted > 0 {
				jobs = "about " + jobs
			}
			found = append(found, searchResult{"Group", g.Name, "in " + q.Name + ", with " + jobs, search(g.Name)})
		}
		if more {
			found = append(found, searchResult{"Groups", "More groups of " + q.Name, "smaller groups match too", search(text)})
		}
	}
	return append(found, missed...), r.ctx.Err()
}

func hasOwnValues(q queue.QueueInfo, g queue.GroupInfo) bool {
	if g.Name == queue.NoGroup { // the queue's defaults do not apply to jobs without a group
		q = queue.QueueInfo{}
	}
	return int64(g.Limit) != q.GroupActive || g.Rate != q.GroupRate || g.Weight > 1
}

// limitsText lists the values that are set: "5 active, 50/s, weight 4".
func limitsText(active int64, rate queue.Rate, weight int) string {
	var parts []string
	if active > 0 {
		parts = append(parts, number(active)+" active")
	}
	if rate.Jobs > 0 {
		parts = append(parts, rate.String())
	}
	if weight > 1 {
		parts = append(parts, "weight "+number(weight))
	}
	return strings.Join(parts, ", ")
}

func withGroup(serve func(*request, string, queue.GroupInfo) error) func(*request) error {
	return func(r *request) error {
		name := r.PathValue("queue")
		g, err := r.client.Groups(name).Get(r.ctx, r.value("group"))
		if err != nil {
			return err
		}
		return serve(r, name, g)
	}
}

func pauseGroup(r *request, name string, g queue.GroupInfo) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Pause group " + g.Name + "?", Text: "Its active jobs finish. The others wait until somebody resumes the group.", Button: "Pause"})
	}
	return r.finishAction(r.operator().PauseGroup(r.ctx, name, g.Name), r.back())
}

func resumeGroup(r *request, name string, g queue.GroupInfo) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Resume group " + g.Name + "?", Text: "This ends its pause and its hold. " + plural(g.Waiting, "job waits.", "jobs wait."), Button: "Resume"})
	}
	return r.finishAction(r.operator().ResumeGroup(r.ctx, name, g.Name), r.back())
}

func resetGroup(r *request, name string, g queue.GroupInfo) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Reset group " + g.Name + "?", Text: "This removes its own limit, rate and weight. A pause stays.", Button: "Reset"})
	}
	return r.finishAction(r.operator().ResetGroup(r.ctx, name, g.Name), r.back())
}
