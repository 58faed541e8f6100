package measure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Most measures need nodes that run their jobs. These can run inside the bench's own process, or in child
// processes, for example so that the bench can kill one. The interface workers hides that difference.
//
// A child process runs Work, and talks to the bench in JSON over a Unix socket. The bench sends a task, and later
// "true" to let it begin. Every 5 ms the child reports how many handlers it has started. When the bench closes its
// side of the socket, the child stops, and sends a last message that says how often each job has started.

// spec says which nodes to run in one process.
type spec struct {
	Redis   string
	Prefix  string
	Name    string // the nodes are called <Name>-<number>
	Nodes   int
	Workers int // the slots of all these nodes together
	Queues  []string
	Gossip  string // as in node.Config
}

// handler is what a job does.
type handler func(context.Context, *queue.Job[[]byte]) error

// workers are nodes that run in this process or in child processes.
type workers interface {
	begin() error // lets another system's workers take jobs; Kelpie's nodes wait for a resume instead
	stop() error  // lets them finish their jobs, and waits until they have ended
}

// local implements workers for nodes in this process.
type local struct {
	cancel  context.CancelFunc
	start   func() // called by begin
	running sync.WaitGroup

	mu  sync.Mutex
	err error
}

func (w *local) begin() error { w.start(); return nil }

// stop ends the workers and waits for them. It may be called twice.
func (w *local) stop() error {
	w.cancel()
	w.running.Wait()
	return w.err
}

// run calls do, and keeps its error for stop. If do fails before stop was called, run also passes the error to
// fail.
func (w *local) run(ctx context.Context, name string, fail func(error), do func(context.Context) error) {
	err := do(ctx)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%s ended by itself: %w", name, err)
		fail(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = errors.Join(w.err, err)
}

// startWorkers starts workers in this process. It calls fail if one of them ends with an error before stop is
// called.
func startWorkers(ctx context.Context, s spec, h handler, other *otherSystem, fail func(error)) (*local, error) {
	running, cancel := context.WithCancel(ctx)
	w := &local{cancel: cancel, start: func() {}}
	if other != nil {
		w.start = func() {
			w.running.Go(func() {
				w.run(running, s.Name, fail, func(ctx context.Context) error { return other.work(ctx, s.Workers, h) })
			})
		}
		return w, nil
	}
	nodes := make([]*node.Node, s.Nodes)
	for i := range nodes {
		n, err := s.node(i, h)
		if err != nil {
			cancel()
			return nil, err
		}
		nodes[i] = n
	}
	for i, n := range nodes {
		w.running.Go(func() { w.run(running, fmt.Sprintf("node %s-%d", s.Name, i), fail, n.Run) })
	}
	return w, nil
}

// node creates node i of the spec, with its share of the slots.
func (s spec) node(i int, h handler) (*node.Node, error) {
	share := s.Workers / s.Nodes
	if i < s.Workers%s.Nodes {
		share++
	}
	config := node.Config{
		Redis: s.Redis, Prefix: s.Prefix, Name: fmt.Sprintf("%s-%d", s.Name, i), Workers: share,
		Gossip: s.Gossip, AllowJobLoss: true, Log: zerolog.Nop(),
	}
	for _, q := range s.Queues {
		config.Queues = append(config.Queues, node.Queue{Name: q})
	}
	n, err := node.New(config)
	if err == nil {
		node.Handle(n, queue.Define[[]byte](kindName), h)
	}
	return n, err
}

// waitForNodes waits until the given number of nodes is registered and one of them is the sweeper. With gossip, it
// also waits until all of them know each other.
func (r *round) waitForNodes(ctx context.Context, nodes int, gossip bool) error {
	defer r.progress.step("start nodes", 0, func() int { return 0 })()
	if r.other != nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("%d nodes were not together within %v", nodes, patience))
	defer cancel()
	for {
		all, err := nodestore.Of(r.ops).Nodes(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return err
		}
		if together(all, nodes, gossip) {
			return nil
		}
		if err := pause(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

func together(all []nodestore.NodeInfo, nodes int, gossip bool) bool {
	found, sweeper := 0, false
	for _, n := range all {
		if n.Workers > 0 && (!gossip || len(n.Members) >= nodes) {
			found++
		}
		sweeper = sweeper || n.Sweeper
	}
	return found == nodes && sweeper
}

// task is what a child process does.
type task struct {
	spec
	Jobs   int  // how many job numbers the ledger needs
	Hold   bool // handlers run until the process is killed
	Decode bool // handlers decode JSON

	Produce *production // if set, the process enqueues jobs and runs no workers
}

// message is what a child process sends, as JSON.
type message struct {
	Started int64  `json:",omitempty"` // handlers started since the previous message
	Over    bool   `json:",omitempty"` // this is the last message, which has the fields below
	Tally   []byte `json:",omitempty"`
	Unknown int64  `json:",omitempty"`
	Err     string `json:",omitempty"` // the error with which the workers ended
}

// child is the bench's handle on a child process. The process ends when its connection is closed.
type child struct {
	process *process.Child
	conn    net.Conn
	killed  atomic.Bool   // the bench has killed it, so its end is no error
	over    chan struct{} // closed after its last message
	err     error         // why it ended; valid after over is closed
}

// startChild starts a child process for the task, and counts the handlers that it starts in l. The task is not
// passed as an argument, because it may contain a password, and any user can read the arguments of a process. The
// child gets it through a socket in the folder of the process group, which other users cannot open.
func (r *round) startChild(ctx context.Context, l *ledger, t task) (_ *child, err error) {
	if r.children == nil {
		if r.children, err = process.Open(process.Options{Name: "kelpie-bench"}); err != nil {
			return nil, err
		}
	}
	name := t.Name + "-" + nonce()[:8]
	listener, err := net.Listen("unix", filepath.Join(r.children.Dir(), name))
	if err != nil {
		return nil, fmt.Errorf("listen for process %s: %w", t.Name, err)
	}
	defer listener.Close()
	program, args, err := r.o.program()
	if err != nil {
		return nil, err
	}
	c := &child{over: make(chan struct{})}
	if c.process, err = r.children.Start(process.Command{Name: name, Program: program, Args: append(args, listener.Addr().String())}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, 15*time.Second, errors.New("it did not connect within 15 s"))
	defer cancel()
	go func() { // ends when startChild returns
		select {
		case <-ctx.Done():
		case <-c.process.Ended():
		}
		listener.Close()
	}()
	if c.conn, err = listener.Accept(); err == nil {
		t.Jobs = len(l.starts)
		err = json.NewEncoder(c.conn).Encode(t)
	}
	switch {
	case err == nil:
		go c.listen(l, r.fail) // ends with the connection, which stop and kill close
		return c, nil
	case c.process.HasEnded():
		err = fmt.Errorf("it ended by itself: %s", c.process.LogTail(5))
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	}
	c.process.Kill()
	return nil, fmt.Errorf("process %s: %w", t.Name, err)
}

// program returns the path and the arguments that start a child process.
func (o Options) program() (path string, args []string, err error) {
	if o.Program != "" {
		return o.Program, append([]string(nil), o.Args...), nil
	}
	path, err = os.Executable()
	return path, []string{"bench-worker"}, err
}

// listen reads the messages of the process.
func (c *child) listen(l *ledger, fail func(error)) {
	defer close(c.over)
	messages := json.NewDecoder(c.conn)
	for {
		var m message
		if err := messages.Decode(&m); err != nil {
			if !c.killed.Load() {
				c.err = fmt.Errorf("process %s ended by itself: %s", c.process.Name(), c.process.LogTail(5))
				fail(c.err)
			}
			return
		}
		l.count(m.Started)
		if !m.Over {
			continue
		}
		l.add(m.Tally, m.Unknown)
		if m.Err != "" {
			c.err = fmt.Errorf("process %s: %s", c.process.Name(), m.Err)
			fail(c.err)
		}
		return
	}
}

func (c *child) begin() error {
	_, err := io.WriteString(c.conn, "true\n")
	return err
}

func (c *child) stop() error {
	defer c.conn.Close()
	if half, ok := c.conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // if the process has ended, c.err says so
	}
	<-c.over
	select {
	case <-c.process.Ended(): // it may write a profile first
	case <-time.After(time.Second):
	}
	return c.err
}

// kill ends the process as kill -9 does, and returns the time just before the signal.
func (c *child) kill() time.Time {
	c.killed.Store(true)
	at := time.Now()
	c.process.Kill()
	c.conn.Close()
	<-c.over
	return at
}

// children are several processes.
type children []*child

func (all children) each(do func(*child) error) error {
	var faults []error
	for _, c := range all {
		faults = append(faults, do(c))
	}
	return errors.Join(faults...)
}

func (all children) begin() error { return all.each((*child).begin) }
func (all children) stop() error  { return all.each((*child).stop) }

// Work is the main function of a child process. It gets its task from the bench through socket, which is the last
// argument of the process. It runs that task until the bench tells it to stop, the bench is gone, or ctx ends.
// system is nil if Kelpie itself is measured.
func Work(ctx context.Context, socket string, system System) error {
	conn, err := net.DialTimeout("unix", socket, 5*time.Second)
	if err != nil {
		return fmt.Errorf("reach the bench: %w", err)
	}
	defer conn.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })()
	in, out := json.NewDecoder(conn), json.NewEncoder(conn)
	var t task
	if err := in.Decode(&t); err != nil {
		return fmt.Errorf("task of this process: %w", err)
	}
	var other *otherSystem
	if system != nil {
		other = &otherSystem{System: system}
	}
	l := newLedger(t.Jobs)
	w, err := t.start(context.WithoutCancel(ctx), l, other, func(err error) { cancel(err) })
	if err != nil {
		return err
	}
	stop := make(chan struct{})
	var reporting sync.WaitGroup
	var sent int64
	reporting.Go(func() { sent = sendStarts(out, l, stop) })
	for begin := false; in.Decode(&begin) == nil; { // ends when the bench closes the socket or dies, or when ctx ends
		_ = w.begin() // never fails
	}
	err = w.stop()
	close(stop)
	reporting.Wait()
	last := message{Over: true, Started: l.handled.Load() - sent, Tally: l.tally(), Unknown: l.unknown.Load()}
	if err = errors.Join(err, context.Cause(ctx)); err != nil {
		last.Err = err.Error()
	}
	return errors.Join(err, out.Encode(last))
}

func (t *task) start(ctx context.Context, l *ledger, other *otherSystem, fail func(error)) (*local, error) {
	if t.Produce != nil {
		return t.startProducer(ctx, other, fail), nil
	}
	return startWorkers(ctx, t.spec, t.handler(l), other, fail)
}

func (t *task) handler(l *ledger) handler {
	if t.Decode {
		return l.decode
	}
	return func(ctx context.Context, job *queue.Job[[]byte]) error {
		l.start(job.In)
		if t.Hold {
			<-ctx.Done()
		}
		return nil
	}
}

// sendStarts reports every 5 ms how many more handlers have started, until stop is closed. It returns the total
// that it has reported.
func sendStarts(out *json.Encoder, l *ledger, stop <-chan struct{}) (sent int64) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return sent
		case <-tick.C:
		}
		if n := l.handled.Load(); n > sent {
			if out.Encode(message{Started: n - sent}) != nil {
				return sent // the bench is gone
			}
			sent = n
		}
	}
}
