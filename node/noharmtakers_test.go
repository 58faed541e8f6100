package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// What a taker does when the drawn jobs come.
const (
	isFree      = "free"
	isFull      = "full of long jobs"
	isLeaving   = "stopping or paused" // beside its long jobs
	prefersElse = "serving another queue first"
)

type drawnTaker struct {
	isWorker bool
	slots    int
	state    string
	isSilent bool // a worker that does not say that it leaves

	killedAfter time.Duration // 0: never
	getsNewName bool
}

// drawTakers makes the last one free.
func drawTakers(random *rand.Rand) []drawnTaker {
	takers, mayKill := make([]drawnTaker, 1+random.IntN(4)), random.IntN(3) == 0
	for i := range takers {
		d := &takers[i]
		d.isWorker, d.isSilent, d.slots = random.IntN(2) == 0, random.IntN(2) == 0, 1+random.IntN(4)
		d.state = []string{isFree, isFull, isFull, isLeaving, prefersElse}[random.IntN(5)]
		if i == len(takers)-1 {
			d.state = isFree
		}
		if mayKill && random.IntN(2) == 0 {
			d.killedAfter, d.getsNewName = time.Duration(1+random.IntN(15_000))*time.Millisecond, random.IntN(2) == 0
		}
	}
	return takers
}

func (d drawing) killsLongJobs() bool {
	return slices.ContainsFunc(d.takers, func(t drawnTaker) bool { return t.killedAfter > 0 && (t.state == isFull || t.state == isLeaving) })
}

// takerProcess is one life of a taker.
type takerProcess struct {
	drawnTaker
	id   blame.Taker
	life context.Context
	kill func()

	leaves  atomic.Bool
	running atomic.Int64 // jobs of the default queue
	failed  *sync.Map    // the ids of jobs. The gateway keeps those of a worker by its name
}

const firstQueue = "first"

// workerLease ends before the timeout of a job does. Otherwise a kill would count as a timeout, but
// not in the plain run.
const workerLease = pull.LateStart

func (r *harmRun) configOf(name string) Config {
	c := r.config(name)
	c.Gossip, c.DrainTimeout, c.Log = gossipOff, time.Millisecond, c.Log.Level(zerolog.WarnLevel)
	c.Heartbeat = time.Second // the test takes less time
	if r.isPlain {
		c.Breaker, c.NoAhead = map[string]BreakerMode{"*": BreakerOff}, true
	}
	return c
}

// startTakers starts the free ones last, so that the long jobs go to the others.
func (r *harmRun) startTakers() {
	c := r.configOf("gateway")
	c.Workers = NoWorkers
	r.gateway = r.start(c, func(*Node) {})
	for _, state := range []string{isLeaving, isFull, prefersElse, isFree} {
		for i, d := range r.takers {
			if d.state == state {
				r.prepare(r.startProcess(d, fmt.Sprint("taker", i)))
			}
		}
	}
}

// prepare brings a process into its state.
func (r *harmRun) prepare(p *takerProcess) {
	pass(2 * time.Second)
	switch p.state {
	case prefersElse:
		for range 2 * p.slots {
			r.enqueue(longKind.Name(), "0", queue.JobOptions{Queue: firstQueue})
		}
	case isFull, isLeaving:
		for range p.slots {
			r.enqueue(longKind.Name(), "0")
		}
	}
	pass(2 * time.Second)
	if p.state == isLeaving {
		p.leaves.Store(true)
		if !p.isWorker {
			r.mark(string(p.id), nodestore.Of(r.client).DrainNodes)
		}
	}
}

// scheduleKills returns the time after which all killed takers have lost their jobs.
func (r *harmRun) scheduleKills() (over time.Duration) {
	var killing sync.WaitGroup
	r.t.Cleanup(killing.Wait)
	for _, p := range slices.Clone(r.processes) {
		if p.killedAfter == 0 {
			continue
		}
		over = max(over, p.killedAfter+30*time.Second)
		killing.Go(func() {
			pass(p.killedAfter)
			p.kill()
			pass(time.Second)
			name := string(p.id)
			if p.isWorker {
				name = p.id.Worker()
			}
			if p.getsNewName {
				name += "-new"
			}
			r.startProcess(p.drawnTaker, name)
		})
	}
	return over
}

func (r *harmRun) startProcess(d drawnTaker, name string) *takerProcess {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &takerProcess{drawnTaker: d, id: blame.Taker(name), failed: &sync.Map{}}
	p.life, p.kill = context.WithCancel(r.life)
	var running sync.WaitGroup
	r.t.Cleanup(running.Wait)
	if d.isWorker {
		p.id = blame.Worker(name)
		if i := slices.IndexFunc(r.processes, func(old *takerProcess) bool { return old.id == p.id }); i >= 0 {
			p.failed = r.processes[i].failed
		}
		for range d.slots {
			running.Go(func() { r.work(p) })
		}
	} else {
		n := r.nodeOf(p)
		running.Go(func() { _ = n.Run(p.life) })
	}
	r.processes = append(r.processes, p)
	return p
}

func (r *harmRun) nodeOf(p *takerProcess) *Node {
	c, host, end := r.configOf(string(p.id)), &machine{}, p.kill
	c.Workers, c.redis, c.Abort = p.slots, host.redis, p.life.Done()
	if p.state == prefersElse {
		c.Queues, c.Strict = []Queue{{Name: firstQueue}, {Name: queue.DefaultQueue}}, true
	}
	if r.isFar {
		far(&c)
	}
	p.kill = func() { host.die(); end() }
	n := testkit.Must(New(c))
	r.sleeper.handle(n)
	Handle(n, stepsKind, r.handlerOf(p))
	Handle(n, longKind, r.handlerOf(p))
	return n
}

func (r *harmRun) handlerOf(p *takerProcess) func(context.Context, *queue.Job[int]) error {
	return func(ctx context.Context, j *queue.Job[int]) error {
		if j.Queue == firstQueue { // that queue is never empty
			waits.Sleep(ctx, 7*time.Second)
			return queue.Snooze(0)
		}
		p.running.Add(1)
		defer p.running.Add(-1)
		if j.Kind == longKind.Name() {
			return lasting(longJob)(ctx, j)
		}
		if j.Attempt <= r.jobs[j.In].fails {
			p.failed.Store(j.ID, true)
		}
		return r.handle(ctx, j)
	}
}

// work is one slot of a pull worker.
func (r *harmRun) work(p *takerProcess) {
	service := r.gateway.sessions.Leases()
	request := pull.Request{
		Queues: []string{queue.DefaultQueue}, Kinds: []string{stepsKind.Name(), longKind.Name()},
		Max: 1, Wait: 5 * time.Second, Silence: workerLease, Worker: p.id.Worker(), Durable: true,
	}
	if p.state == prefersElse {
		look := request
		look.Max, look.Ahead = 1, 1 // it makes the worker known there
		claims, _ := service.Lease(p.life, look)
		for _, c := range claims {
			_, _ = service.Settle(p.life, []pull.Settlement{{Lease: pull.LeaseOf(c), Release: true}})
		}
		request.Queues = []string{firstQueue}
	}
	for waits.Sleep(p.life, time.Millisecond) && !p.leaves.Load() {
		claims, _ := service.Lease(p.life, request)
		for _, c := range claims {
			r.runLeased(p, service, c)
		}
	}
}

// leasedAttempt runs a Go handler as the clients run theirs: it ends at its own deadline, unless the
// answer to a save gives a new one.
type leasedAttempt struct {
	context.Context
	began    time.Time
	deadline atomic.Int64 // since began
	renew    chan struct{}
}

func (a *leasedAttempt) Timing() jobrun.Timing {
	age := time.Since(a.began)
	return jobrun.Timing{Age: age, Left: time.Duration(a.deadline.Load()) - age}
}

func (a *leasedAttempt) Renew()      { waits.Notify(a.renew) }
func (a *leasedAttempt) Warn(string) {}

func (r *harmRun) runLeased(p *takerProcess, service pull.Service, leased *jobrun.Claim) {
	ctx, cancel := context.WithCancelCause(p.life)
	defer cancel(nil)
	c, lease := jobrun.Resumed(leased), pull.LeaseOf(leased)
	a := &leasedAttempt{Context: ctx, began: time.Now(), renew: make(chan struct{}, 1)}
	a.deadline.Store(int64(c.Timeout))
	c.Payload = leased.Payload
	jobrun.SetRunner(c, a)
	ended, beat := make(chan error, 1), time.Tick(workerLease*3/4)
	go c.Run(ctx, queuecontrol.Handler(r.handlerOf(p)), func(err error) { ended <- err })
	for timeout := time.NewTimer(c.Timeout); ; {
		select {
		case err := <-ended:
			if p.life.Err() == nil {
				_, _ = service.Settle(p.life, []pull.Settlement{{Lease: lease, Err: err}})
			}
			return
		case <-timeout.C:
			cancel(queue.ErrTimeout)
		case <-beat:
			acks, err := service.Heartbeat(ctx, []pull.Heartbeat{{Lease: lease, IsLeaving: p.leaves.Load() && !p.isSilent}})
			if err == nil && acks[0] == store.AckStale {
				cancel(queue.ErrSessionLost)
			}
		case <-a.renew:
			if deadline := newDeadline(ctx, service, lease, c.Timeout); !deadline.IsZero() {
				a.deadline.Store(int64(deadline.Sub(a.began)))
				timeout.Reset(time.Until(deadline))
			}
		}
	}
}

// newDeadline asks for extra time. If no save has just given it, the worker saves a value of its own.
func newDeadline(ctx context.Context, service pull.Service, lease pull.Lease, timeout time.Duration) time.Time {
	deadline, _ := service.Deadline(ctx, lease)
	if time.Until(deadline) < timeout-time.Second {
		now := time.Now().UnixMilli()
		_, _, _ = service.Save(ctx, lease, now, "kelpie.waited", fmt.Append(nil, now))
		deadline, _ = service.Deadline(ctx, lease)
	}
	return deadline
}
