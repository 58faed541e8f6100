package dashboard

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// The page "Nodes" shows whether the cluster is healthy: which nodes and pull workers run, how busy they are, and
// which node is the sweeper. It draws the nodes around Redis, and lets an operator drain or resume a node. After a
// node has died, it also shows step by step how that node's jobs were recovered.

func nodeRoutes() []route {
	return []route{
		{"GET /nodes", access.Read, nodesPage},
		{"POST /nodes/{node}/drain", access.Operate, withNode(drainNode)},
		{"POST /nodes/{node}/resume", access.Operate, withNode(resumeNode)},
	}
}

// nodeCounts are the running nodes and their workers.
type nodeCounts struct{ running, busy, workers int }

func countNodes(nodes []overview.Node) (c nodeCounts) {
	for _, n := range nodes {
		if workers := max(n.Workers, 0); n.State == overview.Running {
			c = nodeCounts{c.running + 1, c.busy + min(n.Busy(), workers), c.workers + workers}
		}
	}
	return c
}

// nodesText returns a sentence that counts the nodes, the pull workers and their busy slots. If there are pull
// workers, it mentions the nodes' own slots only while some of them are busy.
func nodesText(s *overview.Snapshot) string {
	nodes := countNodes(s.Nodes)
	running := plural(nodes.running, "node is", "nodes are") + " running"
	switch {
	case len(s.Workers) == 0:
		return fmt.Sprintf("%s, with %s of %s busy.", running, number(nodes.busy), plural(nodes.workers, "worker"))
	case nodes.busy > 0:
		running += fmt.Sprintf(" with %s of %s busy", number(nodes.busy), plural(nodes.workers, "slot"))
	}
	return running + ", and " + view.WorkersText(s.Workers) + "."
}

// workerList holds the first 100 pull workers, and their total number.
type workerList struct {
	First []view.PullWorker
	All   int
}

// listWorkers returns nil if there are none.
func listWorkers(all []view.PullWorker) *workerList {
	if len(all) == 0 {
		return nil
	}
	return &workerList{firstOf(all, 100), len(all)}
}

type nodesView struct {
	Workers        *workerList
	Headline, Lead string
	Page           listPage[nodeRow]
	Pictures       []clusterPicture
	Steps          []recoveryStep // of the newest recovery
	Recoveries     []sweepstore.Death
}

type nodeRow struct {
	overview.Node
	Serves string
}

// Troubles returns notes on the kinds that fail, pause or run long on this node.
func (n nodeRow) Troubles() []string { return view.NodeTroubles(n.NodeInfo) }

func nodesPage(r *request) error {
	s := r.snapshot()
	v := nodesView{Headline: "Nodes", Lead: "The nodes are still being counted.", Recoveries: firstOf(s.Deaths, 10), Workers: listWorkers(s.Workers)}
	if !s.Counting.Nodes {
		v.Headline, v.Lead = nodesHeadline(s.Nodes), nodesLead(s, r.zone)
	}
	v.Page = paginate(r, view.Map(s.Nodes, func(n overview.Node) nodeRow {
		names := view.QueuesOf(n.NodeInfo)
		if len(names) > 6 {
			return nodeRow{n, plural(len(names), "queue")}
		}
		return nodeRow{n, strings.Join(names, ", ")}
	}))
	v.Pictures = clusterPictures(v.Page.Rows)
	if len(s.Deaths) > 0 {
		v.Steps = recoverySteps(s.Deaths[0], s.At)
	}
	return r.render("nodes", "Nodes", v)
}

func nodesHeadline(nodes []overview.Node) string {
	switch running := countNodes(nodes).running; {
	case running == 0:
		return "No node takes jobs"
	case running < len(nodes):
		return fmt.Sprintf("%d of %d nodes running", running, len(nodes))
	}
	return plural(len(nodes), "node") + " running"
}

func nodesLead(s *overview.Snapshot, z zone) (text string) {
	if len(s.Workers) > 0 {
		text = "The cluster has " + view.WorkersText(s.Workers) + ". "
	}
	for _, n := range firstOf(where(s.Nodes, func(n overview.Node) bool { return n.State == overview.Suspected }), 3) {
		text += fmt.Sprintf("%s is suspected: it has sent no heartbeat for %s. ", n.Name, duration(n.HeartbeatAge))
	}
	if len(s.Deaths) > 0 && s.At.Sub(s.Deaths[0].At) < time.Hour {
		d := s.Deaths[0]
		text += fmt.Sprintf("%s was declared dead at %s. ", d.Node(), z.clock(d.At))
		if d.Jobs > 0 && d.Took() > 0 {
			text += fmt.Sprintf("%s recovered %s after its last heartbeat. ", plural(d.Jobs, "job was", "jobs were"), duration(d.Took()))
		}
	}
	return text + cmp.Or(sentence(s.Sweeper.Trouble), s.Sweeper.Node+" is the sweeper: it promotes due jobs and recovers lost ones.")
}

type recoveryStep struct{ Class, Title, Text string }

var deathReasons = map[string]string{
	sweepstore.DeathWitnessed: "It sent no heartbeat, and another node confirmed the failure.",
	sweepstore.DeathLease:     "It sent no heartbeat for a whole lease.",
}

func recoverySteps(d sweepstore.Death, now time.Time) (steps []recoveryStep) {
	after := func(time.Time) string { return "" }
	if !d.LastBeat.IsZero() {
		after = func(t time.Time) string { return " after " + duration(t.Sub(d.LastBeat)) }
		steps = append(steps, recoveryStep{"", "Last heartbeat", d.Node() + " reported to Redis for the last time."})
	}
	steps = append(steps, recoveryStep{"bad", "Declared dead" + after(d.At), cmp.Or(deathReasons[d.Why], "Its session ended.")})
	last := recoveryStep{"good", "Recovered" + after(d.RecoveredAt), plural(d.Jobs, "job was", "jobs were") + " recovered."}
	switch {
	case d.Dead > 0:
		last.Text += " " + number(d.Dead) + " of them had no attempt left."
	case d.Jobs > 0:
		last.Text += " Redis refuses late results of " + d.Node() + "."
	case !d.RecoveredAt.IsZero():
		last.Title, last.Text = "Nothing to recover", "It had no active jobs."
	case now.Sub(d.At) < 10*time.Second:
		last = recoveryStep{"", "Recovering", "The sweeper looks for its jobs."}
	default:
		last = recoveryStep{"", "No jobs recovered", "No sweeper has reported jobs of this node."}
	}
	return append(steps, last)
}

// clusterPicture is the layout of the SVG picture of the nodes. Redis is drawn at X, Y, and each node is a disc.
type clusterPicture struct {
	Class               string
	Width, Height, X, Y int
	Ring                bool
	Discs               []nodeDisc
}

type nodeDisc struct {
	X, Y, Busy                int // Busy is in percent
	Name, Label, State, Below string
	Sweeper                   bool
}

// clusterPictures returns one picture for wide screens and one for phones.
func clusterPictures(nodes []nodeRow) []clusterPicture {
	return []clusterPicture{drawCluster(nodes, "flat", 1100, 420, 10), drawCluster(nodes, "tall", 380, 500, 8)}
}

// drawCluster lays out up to ringSize nodes in a ring around Redis. If there are more nodes, it puts all of them in
// rows below Redis.
func drawCluster(nodes []nodeRow, class string, width, height, ringSize int) clusterPicture {
	const margin, cell = 66, 94
	n, columns := len(nodes), width/cell
	if n <= 2 {
		height = 2*margin + 40
	} else if n <= 6 {
		height = height * 5 / 6
	}
	p := clusterPicture{Class: class, Width: width, Height: height, X: width / 2, Y: height / 2, Ring: n <= ringSize}
	if !p.Ring {
		p.Y, p.Height = 54, 116+(n+columns-1)/columns*(cell+6)
	}
	offset := 0.5 // turns the ring by half a position, so that no node is at the top
	if n > 1 && n%2 == 1 {
		offset = 0
	}
	for i, node := range nodes {
		d := nodeDisc{Name: node.Name, Label: shortName(node.Name), State: string(node.State), Below: string(node.State), Sweeper: node.Sweeper}
		d.X, d.Y = (width-(columns-1)*cell)/2+i%columns*cell, 150+i/columns*(cell+6)
		if p.Ring {
			sin, cos := math.Sincos((float64(i) + offset) * 2 * math.Pi / float64(max(n, 2)))
			d.X, d.Y = p.X+int(sin*float64(min(p.X-50, 200+28*n))), p.Y-int(cos*float64(p.Y-margin))
		}
		if node.State == overview.Running && node.Workers > 0 {
			d.Busy, d.Below = min(100*node.Busy()/node.Workers, 100), fmt.Sprintf("%d of %d", node.Busy(), node.Workers)
		}
		p.Discs = append(p.Discs, d)
	}
	return p
}

// shortName shortens the name of a node to fit into its disc. It keeps the end of the name's first part, because
// that is where host names usually differ.
func shortName(name string) string {
	const room = 9
	if host, _, _ := strings.Cut(name, "."); len(name) > room && strings.Trim(host, "0123456789") != "" {
		name = host
	}
	if len(name) > room {
		return "…" + strings.TrimLeft(name[len(name)-room+2:], "-_.")
	}
	return name
}

func withNode(serve func(r *request, name string, sessions []nodestore.NodeInfo) error) func(*request) error {
	return func(r *request) error {
		if err := r.needAllQueues(); err != nil {
			return err
		}
		name := r.PathValue("node")
		nodes, err := nodestore.Of(r.client).Nodes(r.ctx)
		if err != nil {
			return err
		}
		if nodes = where(nodes, func(n nodestore.NodeInfo) bool { return n.Name == name }); len(nodes) == 0 {
			return fail(http.StatusNotFound, "There is no live node %.100s.", name)
		}
		return serve(r, name, nodes)
	}
}

func drainNode(r *request, name string, sessions []nodestore.NodeInfo) error {
	if !r.confirmed() {
		return r.ask(question{Title: "Drain " + name + "?", Text: "It finishes its active jobs, and takes no new ones until somebody resumes or restarts it.", Button: "Drain"})
	}
	return r.finishAction(r.operator().DrainNodes(r.ctx, sessions), r.back())
}

func resumeNode(r *request, name string, sessions []nodestore.NodeInfo) error {
	return r.finishAction(r.operator().ResumeNodes(r.ctx, sessions), r.back())
}
