package demo

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The demo must be able to kill a node for real, so each node is a child process that runs "kelpie node". The type
// cluster starts and kills these processes. It knows which nodes should be alive, and fails the demo if one of them
// exits on its own. The type observer polls Redis to learn what the nodes are doing and which of them is the
// sweeper.

// workers is the number of slots of each node. Three nodes together have more than twice the slots that the
// producer keeps busy.
const workers = 10

// cluster manages the node processes of the demo.
type cluster struct {
	processes *process.Group
	program   string // the path of the kelpie binary
	url       string
	prefix    string
	lost      func(error) // called if a node ends by itself

	mu      sync.Mutex
	nodes   map[string]*process.Child // the nodes that should be alive
	victims []string                  // killed nodes, in order
}

// start runs one more node.
func (h *cluster) start(name string) (*process.Child, error) {
	args := []string{"node", "--redis", h.url, "--prefix", h.prefix, "--name", name, "--http", "127.0.0.1:0", "--http-open",
		"--workers", strconv.Itoa(workers), "--gossip", "127.0.0.1:0", "--webhook-allow", "127.0.0.0/8", "--log-level", "info"}
	c, err := h.processes.Start(process.Command{Name: name, Program: h.program, Args: args})
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.nodes[name] = c
	go func() { // ends with the process, at the latest when the process group closes
		err := c.Err()
		if h.has(name) {
			h.lost(fmt.Errorf("node %s ended by itself: %v", name, err))
		}
	}()
	return c, nil
}

// kill ends a node as kill -9 does, and returns the time just before the signal.
func (h *cluster) kill(name string) time.Time {
	h.mu.Lock()
	c := h.nodes[name]
	h.victims = append(h.victims, name)
	delete(h.nodes, name)
	h.mu.Unlock()
	at := time.Now()
	c.Kill()
	return at
}

// killed returns the names of the nodes that were killed, in their order.
func (h *cluster) killed() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.victims)
}

// letAllEnd forgets the nodes, so that their exit at the end of the demo is no error.
func (h *cluster) letAllEnd() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.nodes)
}

// size returns how many nodes should be alive.
func (h *cluster) size() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.nodes)
}

// has reports whether a node of that name should be alive.
func (h *cluster) has(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.nodes[name] != nil
}

// together reports whether all nodes are registered, know each other by gossip, and one
// of them is the sweeper.
func (h *cluster) together(nodes []nodestore.NodeInfo) bool {
	found, sweeps := 0, false
	for _, n := range nodes {
		if !h.has(n.Name) {
			continue
		}
		if len(n.Members) < h.size() {
			return false
		}
		found++
		sweeps = sweeps || n.Sweeper
	}
	return sweeps && found == h.size()
}

// waitForAll waits up to 15 seconds until the nodes have formed a cluster (see together).
func (h *cluster) waitForAll(ctx context.Context, jobs *queue.Client) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 15*time.Second, fmt.Errorf("the nodes did not form a cluster within 15 s"))
	defer cancel()
	return await(ctx, func() (bool, error) {
		nodes, err := nodestore.Of(jobs).Nodes(ctx)
		return err == nil && h.together(nodes), err
	})
}

// await polls until done returns true or an error. If ctx ends first, it returns the cause.
func await(ctx context.Context, done func() (bool, error)) error {
	for {
		yes, err := done()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil || yes:
			return err
		}
		if err := history.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// clusterState is what Redis says about nodes and jobs at one moment.
type clusterState struct {
	at    time.Time
	nodes []nodestore.NodeInfo
	queue queue.QueueInfo
}

// sweeper returns the node that holds the sweeper's lock.
func (l clusterState) sweeper() (nodestore.NodeInfo, bool) {
	i := slices.IndexFunc(l.nodes, func(n nodestore.NodeInfo) bool { return n.Sweeper })
	if i < 0 {
		return nodestore.NodeInfo{}, false
	}
	return l.nodes[i], true
}

// observer polls Redis for the state of the cluster. The screen shows that state, and the demo learns from it when
// another node has become the sweeper. The verdict uses the observer only to tell which jobs were due while there
// was no sweeper.
type observer struct {
	jobs   *queue.Client
	events *eventLog

	mu            sync.Mutex
	last          clusterState
	sweeper       nodestore.NodeInfo   // the last sweeper that was seen
	changes       int                  // how often the sweeper changed after the first election
	killedSweeper string               // the session of a killed sweeper that has no successor yet
	successors    map[string]time.Time // by the session of a killed sweeper: when its successor had caught up
}

const readEvery = 40 * time.Millisecond

// run reads until ctx ends.
func (w *observer) run(ctx context.Context) {
	for history.Sleep(ctx, readEvery) == nil {
		nodes, err := nodestore.Of(w.jobs).Nodes(ctx)
		if err != nil {
			continue
		}
		q, err := w.jobs.Queue(ctx, queueName)
		if err != nil {
			q = queue.QueueInfo{} // nothing was enqueued yet
		}
		w.add(clusterState{time.Now(), nodes, q})
	}
}

func (w *observer) add(l clusterState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = l
	now, sweeps := l.sweeper()
	if !sweeps || now.Epoch < w.sweeper.Epoch || now.Epoch == 0 {
		return
	}
	if now.Session != w.sweeper.Session {
		if now.Epoch == w.sweeper.Epoch {
			return // the node holds the lock, but has not yet begun its term with a new epoch
		}
		if w.sweeper.Session != "" {
			w.changes++
		}
		w.events.add("%s is the sweeper now, epoch %d", now.Name, now.Epoch)
	}
	w.sweeper = now
	if w.killedSweeper != "" && now.Session != w.killedSweeper && l.queue.NextDue >= 0 {
		w.successors[w.killedSweeper] = l.at
		w.killedSweeper = ""
	}
}

// sweeperKilled tells the observer that the sweeper with this session is being killed, so that it watches for a
// successor.
func (w *observer) sweeperKilled(session string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.killedSweeper = session
	if w.successors == nil {
		w.successors = map[string]time.Time{}
	}
}

// successorAt returns when the successor of a killed sweeper had caught up, which means that no delayed job was
// overdue any more. It returns the zero time if that has not happened.
func (w *observer) successorAt(session string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.successors[session]
}

// latest returns the last state and how often the sweeper changed.
func (w *observer) latest() (clusterState, int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last, w.changes
}
