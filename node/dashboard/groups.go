package dashboard

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	groupsRead  = 1000
	groupsShown = 50 // of the blocked ones, and of the others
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
	Rows    []groupRow
	Matches int    // among the groups that were read
	Partial bool   // the queue has more groups than were read
	Trouble string // why there are no rows yet, or ""
}

type groupRow struct {
	queue.GroupInfo
	Limits  string
	HasOwn  bool // a value differs from the default
	Stopped bool // it can be resumed
}

func (r *request) groups(q *overview.Queue) (v groupsView) {
	ctx, cancel := context.WithTimeout(r.ctx, partWait)
	defer cancel()
	all, err := overview.Cached(ctx, r.monitor, "groups "+q.Name, func(ctx context.Context, c *queue.Client) ([]queue.GroupInfo, error) {
		return readGroups(ctx, c, q.QueueInfo)
	})
	v.Partial = len(all) > groupsRead
	all = where(all, func(g queue.GroupInfo) bool { return r.matchesSearch(g.Name) })
	if name := r.value("q"); v.Partial && store.CheckGroup(name) == nil {
		var named []queue.GroupInfo
		named, err = overview.Cached(ctx, r.monitor, "group "+q.Name+" "+name, func(ctx context.Context, c *queue.Client) ([]queue.GroupInfo, error) {
			return c.Store().Groups(ctx, q.Name, name)
		})
		named = where(named, func(g queue.GroupInfo) bool {
			return g.State != queue.GroupIdle || g.Active > 0 || hasOwnValues(q.QueueInfo, g)
		})
		all = append(named, where(all, func(g queue.GroupInfo) bool { return g.Name != name })...)
	}
	if err != nil && ctx.Err() != nil {
		return groupsView{Trouble: "The groups are still being counted."}
	} else if err != nil {
		return groupsView{Trouble: "The groups cannot be read now."}
	}
	blocked := where(all, func(g queue.GroupInfo) bool { return g.State == queue.GroupBlocked })
	others := where(all, func(g queue.GroupInfo) bool { return g.State != queue.GroupBlocked })
	v.Matches = len(all)
	v.Rows = view.Map(slices.Concat(firstOf(blocked, groupsShown), firstOf(others, groupsShown)), func(g queue.GroupInfo) groupRow {
		return groupRow{g, limitsText(int64(g.Limit), g.Rate, g.Weight), hasOwnValues(q.QueueInfo, g), !g.PausedAt.IsZero() || g.State == queue.GroupHeld}
	})
	return v
}

// readGroups returns the first groups and the first blocked ones, the largest first. It returns
// more than groupsRead only if the queue has more.
func readGroups(ctx context.Context, c *queue.Client, q queue.QueueInfo) ([]queue.GroupInfo, error) {
	byName := map[string]queue.GroupInfo{}
	for g, err := range c.Groups(q.Name).All(ctx) {
		if err != nil {
			return nil, err
		}
		if byName[g.Name] = g; len(byName) > groupsRead {
			break
		}
	}
	if len(byName) > groupsRead && q.BlockedGroups > 0 {
		blocked, err := c.Store().StoppedGroups(ctx, q.Name, queue.GroupBlocked, groupsShown)
		if err != nil {
			return nil, err
		}
		for _, g := range blocked {
			byName[g.Name] = g
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b queue.GroupInfo) int {
		return cmp.Or(cmp.Compare(b.Waiting+b.Active, a.Waiting+a.Active), cmp.Compare(a.Name, b.Name))
	}), nil
}

func hasOwnValues(q queue.QueueInfo, g queue.GroupInfo) bool {
	if g.Name == queue.NoGroup { // defaults skip it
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
