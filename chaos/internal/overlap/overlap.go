// Package overlap starts two attempts of a job at the same moment, to test a user's handlers. In production that
// happens rarely: a frozen worker loses its job, and wakes up while another worker runs it. A handler that first
// checks and then acts can then do its work twice. "kelpie chaos app" runs several copies of the user's
// application, and uses this package to cause such overlaps on purpose.
//
// The package works in the proxies between the copies and Redis, mainly by changing replies:
//
//  1. A reply from Redis gives a job to a copy for the first time. The reply is held back, so the job does not
//     start yet.
//  2. Another copy asks for a job, which shows that it has a free slot. The same job is added to its reply, with a
//     lower fence. This is the "stale" attempt, like the attempt of a frozen worker whose job was taken away.
//  3. Both replies are delivered together. Any other jobs in them return to the queue without a start.
//
// Only one reply is held at a time, so copies cannot wait for each other. Redis knows nothing of the stale attempt.
// So it costs the job no attempt, and limits, rates and unique keys do not prevent it. Redis refuses its saves and
// its result. If the definition of a kind allows only one attempt, the node must store that fact before it starts
// the handler, and Redis refuses that too.
//
// The package cannot promise that the operating system runs both handlers within the same millisecond.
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
	holdFor    = time.Second           // the longest hold; well below the 3 s that a node waits for a reply
	wakeEvery  = 10 * time.Millisecond // idle copies ask for jobs only when they are woken
	mostMisses = 10                    // after this many holds in a row without a second copy, a kind starts alone

	// The first pairs of each kind get more care. They wait for a second copy even while that copy is restarting.
	// And each of them starts after a pause, so that its handlers do not compete with the previous pair for the
	// CPU.
	firstPairs   = 10
	firstPause   = 30 * time.Millisecond
	restartHolds = 30 // the most holds in a row while no other copy works
)

// Queue is a queue in the namespace of Store. It is used as a map key, so a queue must always come with the same
// Store.
type Queue struct {
	Store *store.Store
	Name  string
}

// Job identifies a job.
type Job struct {
	Queue
	ID string
}

// Options connect a Pairer to its run. The Pairer holds no lock while it calls these functions.
type Options struct {
	// Chooses reports whether a job should be overlapped. It may be asked several times.
	Chooses func(Queue, *jobrun.Claim) bool
	// Works reports whether the copy with this number runs without a fault, and whether another copy does too.
	Works func(number int) (it, another bool)
}

// Pairer gives chosen jobs a second, stale attempt beside their real attempt. It is safe for concurrent use.
type Pairer struct {
	Options

	mu         sync.Mutex
	held       *heldReply
	started    map[Job]bool // chosen jobs that need no further try at a pair
	stale      map[Job]*staleAttempt
	unstarted  map[claimID]bool
	paired     map[string]int // how many pairs each kind has had
	misses     map[string]int // by kind: holds in a row for which no second copy came
	aloneHolds int            // holds in a row while no other copy worked
}

type claimID struct {
	Job
	fence int64
}

// heldReply is a reply that waits for a second copy. The goroutine that serves the second copy closes taken.
type heldReply struct {
	*exchange
	taken chan struct{}
}

// pairing is a placeholder for Pairer.held. It keeps other replies from being held until both replies of a pair are
// delivered.
var pairing = &heldReply{}

// exchange is a request for jobs with its reply.
type exchange struct {
	Request
	reply  store.Reply
	claims []*jobrun.Claim

	works, bothWork bool // whether the sending copy runs without a fault, and whether another copy does too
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

// editExchange takes Redis's reply to a request for jobs, and returns the reply that the copy gets. It may block
// for holdFor.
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
	case first > 0: // return that job to the queue, so that it is the first of a later reply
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

// hold holds a reply back until a second copy gets the reply's first job too. If no second copy comes, the job
// returns to the queue for another try. A job that could expire starts alone instead.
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

// replaceHeld sets the held reply to "next" if it is still "old", and reports whether it did.
func (p *Pairer) replaceHeld(old, next *heldReply) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held != old {
		return false
	}
	p.held = next
	return true
}

// wakeOnce adds a wake token to a queue, unless the queue already has one. The token makes one idle node ask for
// jobs.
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

// take returns the held reply if the copy that sent x can start the held job now, and otherwise nil.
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

// addStale returns the reply for x, whose jobs are replaced by a stale attempt of the held job.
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
	for _, c := range slices.Backward(x.claims[n:]) { // backward, because each job returns to the front of the queue
		results = append(results, jobrun.Unstarted(c))
		p.unstarted[claimID{Job{x.Queue, c.ID}, c.Fence}] = true
	}
	p.mu.Unlock()
	x.reply, x.claims = jobrun.WithFirstClaims(x.reply, n), x.claims[:n]
	_, err := jobrun.SettleResumed(ctx, x.Queue.Store, x.Queue.Name, results)
	return err
}

// Withheld reports whether a claim was taken out of its reply, so that no handler has run for it.
func (p *Pairer) Withheld(job Job, fence int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unstarted[claimID{job, fence}]
}
