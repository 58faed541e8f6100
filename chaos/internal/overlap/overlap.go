// Package overlap starts two attempts of a job at the same moment, on two copies of an application.
// It works in the proxies between the copies and Redis, and changes only replies:
//
//  1. A reply gives a job to a copy for the first time. It is held back, so the job does not start.
//  2. Another copy asks for a job, so it has a free slot. Its reply gets the same job with a lower
//     fence. This is the stale attempt, as a frozen worker has it after its job was taken away.
//  3. Both replies go on together. Other jobs that they had return to the queue unstarted.
//
// Only one reply is held at a time, so copies cannot wait for each other. Redis knows nothing of
// the stale attempt. So it costs no attempt, and limits, rates and unique keys do not prevent it.
// Redis refuses its saves and its result. If the definition of a kind has one attempt, the node must
// store that before it starts the handler, and Redis refuses that too.
//
// Not promised: that the operating system runs both handlers within the same millisecond.
package overlap

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

const (
	holdFor    = time.Second           // well below the 3 s that a node waits for a reply
	wakeEvery  = 10 * time.Millisecond // idle copies ask for jobs only when they are woken
	mostMisses = 10                    // holds in a row without a second copy; the kind then starts alone

	// The first pairs of a kind get more care. They wait for copies that start again, and each starts
	// after a pause, so that its handlers do not compete with the last pair for the CPU.
	firstPairs   = 10
	firstPause   = 30 * time.Millisecond
	restartHolds = 30 // in a row, while no other copy works
)

// Queue is a queue in the namespace of Store. Each queue must always come with the same Store.
type Queue struct {
	Store *store.Store
	Name  string
}

// Job identifies a job.
type Job struct {
	Queue
	ID string
}

// Options connect a Pairer to its run. It holds no lock while it calls them.
type Options struct {
	// Chooses reports whether a job should be overlapped. It may be asked several times.
	Chooses func(Queue, *jobrun.Claim) bool
	// Works reports whether a copy runs without a fault, and whether another one does too.
	Works func(number int) (it, another bool)
}

// Pairer pairs attempts. It is safe for concurrent use.
type Pairer struct {
	Options

	mu         sync.Mutex
	held       *heldReply
	started    map[Job]bool // chosen jobs that a copy has got
	stale      map[Job]*staleAttempt
	unstarted  map[claimID]bool
	paired     map[string]int // by kind
	misses     map[string]int // by kind
	aloneHolds int            // see restartHolds
}

type claimID struct {
	Job
	fence int64
}

// heldReply waits for a second copy. That copy closes taken.
type heldReply struct {
	*exchange
	taken chan struct{}
}

// pairing takes the place of the held reply until both replies go on.
var pairing = &heldReply{}

// exchange is a request for jobs with its reply.
type exchange struct {
	Request
	reply  store.Reply
	claims []*jobrun.Claim

	works, bothWork bool // see Options.Works
}

// canStart reports whether the copy would start a job at once.
func (x *exchange) canStart() bool { return x.works && x.hasSlot() }

// New returns a Pairer.
func New(o Options) *Pairer {
	return &Pairer{
		Options: o, started: map[Job]bool{}, stale: map[Job]*staleAttempt{}, unstarted: map[claimID]bool{},
		paired: map[string]int{}, misses: map[string]int{},
	}
}

// editExchange returns the reply that the copy gets. It may block for holdFor.
func (p *Pairer) editExchange(ctx context.Context, r Request, reply store.Reply) (store.Reply, error) {
	if reply.Status() != "OK" {
		return reply, nil
	}
	claims, err := jobrun.ClaimsOf(r.Queue.Store, r.Queue.Name, r.session(), reply)
	if err != nil {
		return nil, err
	}
	x := &exchange{Request: r, reply: reply, claims: claims}
	x.works, x.bothWork = p.Works(r.Copy)
	if held := p.take(x); held != nil {
		defer close(held.taken)
		defer p.replaceHeld(pairing, nil)
		return p.addStale(ctx, x, held.exchange)
	}
	switch first := slices.IndexFunc(claims, func(c *jobrun.Claim) bool { return p.needsPair(r.Queue, c, x.bothWork) }); {
	case first > 0: // that job leads a later reply
		err = p.keep(ctx, x, first)
	case first == 0:
		err = p.hold(ctx, x)
	}
	return x.reply, err
}

// needsPair reports whether a job must wait for a second copy.
func (p *Pairer) needsPair(q Queue, c *jobrun.Claim, bothWork bool) bool {
	if c.MaxAttempts == 1 || c.Broken() != nil || c.IsSuspect() || c.Expired("") != nil || !p.Chooses(q, c) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	job := Job{q, c.ID}
	awaitsRestart := p.paired[c.Kind] < firstPairs && p.aloneHolds < restartHolds
	if p.misses[c.Kind] >= mostMisses || !bothWork && !awaitsRestart {
		p.started[job] = true
	}
	return !p.started[job]
}

// hold keeps a reply until a second copy has its first job too. If none comes, the job returns to
// the queue for another try. A job that could expire starts alone instead.
func (p *Pairer) hold(ctx context.Context, x *exchange) error {
	c := x.claims[0]
	if err := p.keep(ctx, x, 1); err != nil {
		return err
	}
	held := &heldReply{x, make(chan struct{})}
	if !x.canStart() || !p.replaceHeld(nil, held) {
		err := p.keep(ctx, x, 0)
		_ = history.Sleep(ctx, wakeEvery) // or the copy would ask again at once
		return err
	}
	err := held.wakeOthers(ctx)
	if !p.replaceHeld(held, nil) {
		<-held.taken
		return err
	}
	p.mu.Lock()
	if x.bothWork {
		p.misses[c.Kind]++
	} else {
		p.aloneHolds++
	}
	p.started[Job{x.Queue, c.ID}] = jobrun.MayExpire(c)
	p.mu.Unlock()
	if err != nil || jobrun.MayExpire(c) {
		return err
	}
	return p.keep(ctx, x, 0)
}

// replaceHeld reports whether old was the held reply.
func (p *Pairer) replaceHeld(old, next *heldReply) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held != old {
		return false
	}
	p.held = next
	return true
}

// wakeOnce adds a wake token unless there is one.
const wakeOnce = `return redis.call('LLEN', KEYS[1]) > 0 and 0 or redis.call('LPUSH', KEYS[1], '1')`

// wakeOthers wakes idle copies until the reply is taken or holdFor has passed. A goroutine does
// the waking, so that a slow call cannot delay one of the two replies.
func (h *heldReply) wakeOthers(ctx context.Context) error {
	waking, stop := context.WithTimeout(ctx, holdFor)
	defer stop()
	go func() {
		for q := h.Queue; waking.Err() == nil; _ = history.Sleep(waking, wakeEvery) {
			q.Store.Redis.Eval(ctx, wakeOnce, []string{q.Store.Key(q.Name, "wake")}) // the run notices if Redis fails
		}
	}()
	select {
	case <-h.taken:
	case <-waking.Done():
	}
	return ctx.Err()
}

// take returns the held reply if the copy of x can start its job now, or else nil.
func (p *Pairer) take(x *exchange) *heldReply {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.held
	if held == nil || held == pairing || !x.canStart() {
		return nil
	}
	if held.Copy == x.Copy || held.Queue != x.Queue || !Allows(x.KindLimits(), held.claims[0].Kind) {
		return nil
	}
	p.held = pairing
	return held
}

// addStale returns the reply of x with a stale attempt of the held job.
func (p *Pairer) addStale(ctx context.Context, x, held *exchange) (store.Reply, error) {
	reply := jobrun.WithStaleClaim(x.reply, held.reply)
	claims, err := jobrun.ClaimsOf(x.Queue.Store, x.Queue.Name, x.session(), reply)
	if err != nil {
		return nil, err
	}
	c := held.claims[0]
	job := Job{x.Queue, c.ID}
	p.mu.Lock()
	p.started[job] = true
	p.paired[c.Kind]++
	isEarly := p.paired[c.Kind] <= firstPairs
	p.aloneHolds = 0
	p.misses[c.Kind] = 0
	p.stale[job] = &staleAttempt{
		kind: c.Kind, copy: x.Copy, beside: held.Copy, token: claims[0].Token(), valid: c.Token(),
		began: time.Now(), ends: time.Now().Add(Longest),
	}
	p.mu.Unlock()
	err = p.keep(ctx, x, 0)
	if err == nil && isEarly {
		err = history.Sleep(ctx, firstPause)
	}
	return reply, err
}

// keep leaves the first n claims in a reply, and returns the others to the queue.
func (p *Pairer) keep(ctx context.Context, x *exchange, n int) error {
	var results []*jobrun.Result
	p.mu.Lock()
	for _, c := range slices.Backward(x.claims[n:]) { // each goes before the one that was returned last
		results = append(results, jobrun.Unstarted(c))
		p.unstarted[claimID{Job{x.Queue, c.ID}, c.Fence}] = true
	}
	p.mu.Unlock()
	x.reply, x.claims = jobrun.WithFirstClaims(x.reply, n), x.claims[:n]
	_, err := jobrun.SettleResumed(ctx, x.Queue.Store, x.Queue.Name, results)
	return err
}

// Withheld reports whether a claim was taken out of its reply, so that no handler has run.
func (p *Pairer) Withheld(job Job, fence int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unstarted[claimID{job, fence}]
}
