package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// One page lists all queues with their counts. Another shows a single queue with its problems, history, nodes,
// kinds and groups, and explains in a sentence why its jobs wait. From there an operator can pause, resume, limit
// or remove the queue. The counts come from the Monitor's snapshot, so these pages cost Redis little.

// partWait is how long an update of a page waits for a slow part, which a later update can still bring.
const partWait = 300 * time.Millisecond

func queueRoutes() []route {
	return []route{
		{"GET /queues", access.Read, queuesPage},
		{"GET /queues/{queue}", access.Read, queuePage},
		{"POST /queues/{queue}/pause", access.Operate, withQueue(pauseQueue)},
		{"POST /queues/{queue}/resume", access.Operate, withQueue(resumeQueue)},
		{"POST /queues/{queue}/limit", access.Operate, withQueue(limitQueue)},
		{"POST /queues/{queue}/reset", access.Operate, withQueue(resetLimits)},
		{"POST /queues/{queue}/remove", access.Operate, withQueue(removeQueue)},
	}
}

func hasTrouble(q *overview.Queue) bool { return q.Trouble != "" }

// queueRow is a queue in a table. Its texts are formatted in Go, because function calls in templates are slow.
type queueRow struct {
	*overview.Queue
	URL, Spark     string
	Pause, Trouble string // the note after its name, shown with a pause icon or a warning icon
	Cells          []queueCell
	Late           bool
}

type queueCell struct{ Label, Class, Text string }

func (r *request) queueRows(queues []*overview.Queue) []queueRow {
	if len(queues) > 0 {
		// the Monitor then counts these queues first
		r.monitor.Snapshot(view.Map(queues, func(q *overview.Queue) string { return q.Name })...)
	}
	return view.Map(queues, func(q *overview.Queue) queueRow {
		cell := func(label, text string, zero, high bool, colour string) queueCell {
			if zero {
				return queueCell{label, "zero", text}
			} else if high {
				return queueCell{label, "high " + colour, text}
			}
			return queueCell{label, "", text}
		}
		count := func(label string, n int64) queueCell { return cell(label, number(n), n == 0, false, "") }
		failed, late, oldest := failedShare(q.History.Hour.Sum()), q.OldestWaiting > time.Minute && !q.Paused, "–"
		if q.Throttled > 0 && view.Oldest(q.QueueInfo) < time.Second {
			oldest = "throttled"
		} else if q.Waiting > 0 {
			oldest = duration(view.Oldest(q.QueueInfo))
		}
		pause := r.pauseText(q)
		if q.Trouble == "" {
			pause = cmp.Or(pause, q.Marks()) // a paused group is mentioned, but gets no warning icon in its first hour
		}
		return queueRow{q, queueURL(q.Name), sparkline(q.History.Hour), pause, q.Marks(), []queueCell{
			count("ended a minute", q.LastMinute.Out), count("waiting", q.Waiting), cell("oldest", oldest, q.Waiting == 0, late, "c-later"),
			count("delayed", q.Delayed), count("active", q.Active), cell("failed", percent(failed), failed == 0, failed >= 0.05, "c-dead"),
		}, late}
	})
}

func (r *request) pauseText(q *overview.Queue) (text string) {
	if !q.Paused {
		return ""
	}
	if text = "paused"; q.PausedBy != "" {
		text += " by " + visible(q.PausedBy)
	}
	if !q.PausedAt.IsZero() {
		text += " since " + r.zone.clock(q.PausedAt)
	}
	return text
}

// queueOrders holds the sort orders of the list. Each function returns a number, and the largest number comes
// first. Queues with equal numbers are sorted by name.
var queueOrders = map[string]func(*overview.Queue) int64{
	"name":    func(*overview.Queue) int64 { return 0 },
	"waiting": func(q *overview.Queue) int64 { return q.Waiting },
	"busiest": func(q *overview.Queue) int64 { return q.LastMinute.Out },
	"dead":    func(q *overview.Queue) int64 { return q.Dead },
}

type queuesView struct {
	Page     listPage[*overview.Queue]
	Rows     []queueRow
	Troubled int
}

func queuesPage(r *request) error {
	s := r.snapshot()
	all := where(s.Queues, func(q *overview.Queue) bool { return r.matchesSearch(q.Name) })
	if by := queueOrders[r.value("sort")]; by != nil {
		slices.SortFunc(all, func(a, b *overview.Queue) int { return cmp.Or(cmp.Compare(by(b), by(a)), cmp.Compare(a.Name, b.Name)) })
	}
	p := paginate(r, all)
	return r.render("queues", "Queues", queuesView{p, r.queueRows(p.Rows), len(where(s.Queues, hasTrouble))})
}

type queueView struct {
	*overview.Queue
	Pause, Lead string
	Problems    []overview.Problem
	History     historyView
	Servers     []overview.Node
	Workers     *workerList
	Kinds       []kindRow
	AllKinds    int
	KindsKnown  bool
	Limits      string
	Overrides   string
	Groups      groupsView
	Removable   bool
	NoRemoval   string // why a queue that looks unused cannot be removed, or ""
}

func queuePage(r *request) error {
	s, name := r.snapshot(), r.PathValue("queue")
	q := s.Queue(name)
	if q == nil { // it may be new
		info, err := overview.Cached(r.ctx, r.monitor, "queue "+name, func(ctx context.Context, c *queue.Client) (queue.QueueInfo, error) {
			return c.Queue(ctx, name)
		})
		if err != nil {
			return err
		}
		q = &overview.Queue{QueueInfo: info, Counting: true}
	}
	v := queueView{Queue: q, Pause: r.pauseText(q), History: r.history(q)}
	v.Problems = firstOf(where(slices.Concat(s.Problems, s.Silenced), func(p overview.Problem) bool { return p.Queue == name }), 10)
	v.Servers = where(s.Nodes, func(n overview.Node) bool { return n.Queues[name] > 0 || n.Pulled[name] != nil })
	v.Lead = strings.TrimSpace(r.queueLead(s, q, v.Problems))
	v.Kinds, v.KindsKnown = r.kinds(name)
	v.Kinds, v.AllKinds = firstOf(v.Kinds, listedKinds), len(v.Kinds)
	if v.Limits, v.Overrides = queueLimits(q.QueueInfo), overridesText(q.QueueInfo); q.Grouped {
		v.Groups = r.groups(q)
	}
	v.Workers = listWorkers(where(s.Workers, func(w view.PullWorker) bool { return slices.Contains(w.Queues, name) }))
	isKnown := !q.Counting && !q.Broken && !q.Away && !s.Counting.Nodes
	if looksUnused := len(v.Servers) == 0 && q.Waiting+q.Delayed+q.Active == 0; isKnown && looksUnused {
		v.NoRemoval = whyNoRemoval(s, q.QueueInfo)
		v.Removable = v.NoRemoval == ""
	}
	return r.render("queue", name, v)
}

// queueLead returns the text below the queue's heading. It says how many jobs come and go, and why jobs wait,
// unless one of the shown problems says that already.
func (r *request) queueLead(s *overview.Snapshot, q *overview.Queue, shown []overview.Problem) string {
	if q.Counting {
		return "Its jobs are still being counted."
	} else if q.Away {
		return "It cannot be read, because its Redis master does not answer."
	} else if q.Broken {
		return "It cannot be read, because one of its keys has the wrong type."
	}
	text := r.recentText(q.Name)
	if q.Waiting == 0 || q.Paused {
		return text
	}
	if q.Throttled > 0 {
		text += " " + plural(q.Throttled, "waiting job is", "waiting jobs are") + " throttled."
	}
	why := s.WhyWaiting(q)
	if q.OldestWaiting > time.Second && !slices.ContainsFunc(shown, func(p overview.Problem) bool { return strings.Contains(p.Detail, why) }) {
		text += " " + why
	}
	// With blocked or paused groups there is no estimate, because their jobs would stay.
	if d, ok := q.EmptyIn(); ok && d > time.Second && q.BlockedGroups+q.PausedGroups == 0 {
		text += " At the rate of the last two minutes, the backlog is gone in " + duration(d) + "."
	}
	return text
}

func withQueue(serve func(*request, queue.QueueInfo) error) func(*request) error {
	return func(r *request) error {
		q, err := r.client.Queue(r.ctx, r.PathValue("queue"))
		if err != nil {
			return err
		}
		return serve(r, q)
	}
}

func pauseQueue(r *request, q queue.QueueInfo) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Pause " + q.Name + "?", Text: "Active jobs finish. All others wait until somebody resumes the queue.", Button: "Pause"})
	}
	return r.finishAction(r.operator().PauseQueue(r.ctx, q.Name), r.back())
}

func resumeQueue(r *request, q queue.QueueInfo) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Resume " + q.Name + "?", Text: "Nodes start its jobs again. " + plural(q.Waiting, "job waits.", "jobs wait."), Button: "Resume"})
	}
	return r.finishAction(r.operator().ResumeQueue(r.ctx, q.Name), r.back())
}

// whyNoRemoval says what keeps a queue without open jobs from being removed, or returns "". The removal does not
// delete ended jobs by itself, because somebody may still read their results, and their ids prevent duplicates.
func whyNoRemoval(s *overview.Snapshot, q queue.QueueInfo) string {
	const cannot = "The queue cannot be removed, because "
	var kept []string
	for _, ended := range []struct {
		count int64
		noun  string
	}{{q.Dead, "dead job"}, {q.Completed, "completed job"}, {q.Cancelled, "cancelled job"}} {
		if ended.count > 0 {
			kept = append(kept, plural(ended.count, ended.noun))
		}
	}
	if kept != nil {
		return cannot + "it still keeps " + strings.Join(kept, " and ") + ". Remove these jobs first. " +
			"If a job had a chosen id or belonged to a flow, you must also wait until 10 minutes after its end."
	}
	if slices.ContainsFunc(s.Nodes, func(n overview.Node) bool { return n.Limits[q.Name] != nil }) {
		return cannot + "a running node declares its limits."
	}
	return ""
}

func removeQueue(r *request, q queue.QueueInfo) error {
	if !r.confirmed() {
		if why := whyNoRemoval(r.snapshot(), q); why != "" {
			return fail(http.StatusConflict, "%s", why)
		}
		return r.ask(question{Title: "Remove " + q.Name + "?", Text: "This deletes its settings, totals and history. A new job creates the queue again.", Button: "Remove", Harm: true})
	}
	return r.finishAction(r.operator().RemoveQueue(r.ctx, q.Name), "/queues")
}
