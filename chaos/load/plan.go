package load

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// A failed run must be repeatable, and a restarted producer must know where to continue. So all calls of the
// producers and the operator are drawn from the run's seed, and each of these processes computes the same plan and
// picks its own items. The plan says when each job is enqueued and how, what its handler will do, and which later
// calls change the job. history.Work sets how often each variation occurs, in shares of a thousand.

// What an item does, and through what, in the words of history.Op.
const (
	Enqueue    = "enqueue"
	Reschedule = "reschedule"
	Revive     = "revive" // for a whole queue: all dead jobs
	Cancel     = "cancel" // for a whole queue: all delayed jobs
	Remove     = "remove"

	// These act only on a whole queue.
	Pause  = "pause"
	Resume = "resume"
	Limit  = "limit"
	Purge  = "purge"

	ByLibrary = "library"
	ByCLI     = "cli"
)

// Item is one planned call, or one job of a call.
type Item struct {
	N        int           // from 1, in the order of the plan
	Producer int           // from 1; the operator has the number after the last one
	At       time.Duration // after the run's Begin
	Verb     string
	By       string        // ByLibrary or ByCLI
	Group    int           // enqueues with the same number share one call; 0: a call of its own
	Of       int           // N of the enqueue whose job is changed; 0: an enqueue, or an action on a whole queue
	GiveUp   time.Duration // time-out of the first call; 0: none

	Queue     string
	ID        string        // if the producer chooses it
	Delay     time.Duration // of enqueue and reschedule
	Due       time.Duration // for an enqueue: the job is due this long after Begin, in place of Delay
	Priority  int
	Max       int           // the job's attempts; for Limit the active jobs, where 0 is no limit
	Timeout   time.Duration // 0: the default
	Retention time.Duration
	Backoff   queue.Backoff
	Task      Task // its Op is set at each call

	Unique      string
	UniqueFor   time.Duration
	UniqueWhile queue.State
	OnDuplicate string // a key of policies
	Expires     time.Duration

	InGroup string // JobOptions.Group
	Order   queue.Order

	isMany bool // its kind is manyKind
}

// shortBackoff lets failing jobs end within the run.
var shortBackoff = queue.Backoff{Base: 100 * time.Millisecond, Max: time.Second}

// Fixed parameters of the plan.
const (
	// An attempt that is planned to run too long gets a timeout of Work.Longest plus overrunTimeout.
	overrunTimeout = 200 * time.Millisecond
	longestGiveUp  = 2 * time.Millisecond // the longest Item.GiveUp, which is about as long as a call takes
	longestPad     = 8 << 10              // the most bytes that are added to make a payload large
	padded, kept   = 5, 20                // jobs per thousand with a large payload, and with a retention
	retention      = time.Hour            // longer than a run
	togetherGroup  = 500                  // jobs in one call of Work.Together
	largestGroup   = 20                   // jobs in one call otherwise
	most           = 3                    // the attempts of a job, which is also Kelpie's default
)

// Plan returns the items of all producers in the order of time. The same arguments
// always give the same plan.
func Plan(seed uint64, s history.Settings) []Item {
	p := &planner{s: s, w: s.Work, rand: rand.New(rand.NewPCG(seed, seed^0x6b656c706965)), open: map[string]*group{}}
	if len(s.Queues) == 0 {
		p.s.Queues = []string{queue.DefaultQueue}
	}
	p.w.Producers, p.w.Longest = max(p.w.Producers, 1), max(p.w.Longest, p.w.Shortest)
	for i := range s.Jobs {
		p.job(i)
	}
	for _, at := range s.Bursts {
		p.burst(at)
	}
	for _, g := range p.open {
		g.close()
	}
	if p.w.Operator {
		p.planOperator()
	}
	return p.numbered()
}

// planner collects the items of a plan. Items get their numbers only at the end, when they are sorted by time.
// Until then, an item that changes a job points to the draft of the job's enqueue.
type planner struct {
	s      history.Settings
	w      history.Work
	rand   *rand.Rand
	items  []*draft
	groups int
	open   map[string]*group // by producer and kind of call
}

// draft is an item without its number.
type draft struct {
	Item
	of *draft
}

// group collects the items that are enqueued in one call. It has nothing to do with the groups of a queue
// (InGroup).
type group struct {
	n, size int
	items   []*draft
}

// share returns true in "of" cases out of a thousand.
func (p *planner) share(of int) bool { return p.rand.IntN(1000) < of }

// between draws from a to b, both included.
func (p *planner) between(a, b time.Duration) time.Duration {
	return a + time.Duration(p.rand.Int64N(int64(b-a)+1))
}

// job draws the i-th job.
func (p *planner) job(i int) {
	slot := p.s.Duration / time.Duration(p.s.Jobs)
	d := &draft{Item: Item{
		Producer: i%p.w.Producers + 1, At: time.Duration(i)*slot + p.between(0, slot), Verb: Enqueue, By: ByLibrary,
		Queue: p.s.Queues[p.rand.IntN(len(p.s.Queues))], Priority: p.rand.IntN(10), Max: most, Backoff: shortBackoff,
	}}
	if p.w.Even {
		d.Priority = 0
	}
	if p.w.Attempts > 0 {
		d.Max = p.w.Attempts
	}
	if p.w.UsualBackoff {
		d.Backoff = queue.Backoff{}
	}
	d.Task.Run = p.between(p.w.Shortest, p.w.Longest)
	if p.share(p.w.Chosen) {
		d.ID = fmt.Sprintf("chosen-%d", i+1)
	}
	d.Task.Writes = p.w.Written && !p.s.Soak
	if p.share(kept) || d.Task.Writes {
		d.Retention = max(retention, 2*p.s.Duration)
	}
	if p.share(padded) {
		d.Task.Pad = strings.Repeat("k", 1+p.rand.IntN(longestPad))
	}
	moved, later := p.share(p.w.Moved), p.share(p.w.Delayed)
	switch {
	case later && p.w.Together:
		d.At, d.Due = 0, p.w.Later
	case moved || later:
		d.Delay = p.between(min(100*time.Millisecond, p.w.Later), p.w.Later)
	}
	if p.writesInSoak(d, i) || p.resumes(d) {
		p.drawCall(d)
		p.items = append(p.items, d)
		return
	}
	revived := p.drawOutcome(d)
	twin := p.share(p.w.Twins) && !moved && !revived && d.Due == 0
	if twin {
		p.addDuplicate(d, i)
	} else {
		p.drawCall(d)
		p.drawKey(d)
		p.drawGroup(d)
	}
	p.items = append(p.items, d)
	if moved && d.Due == 0 {
		p.planChange(d, Reschedule, p.between(d.Delay/5, d.Delay*4/5))
	}
	if revived {
		p.planChange(d, Revive, d.Delay+time.Duration(d.Max)*(d.Task.Run+shortBackoff.Delay(d.Max))+p.between(time.Second, 3*time.Second))
	}
	if ended := p.drawEnd(); ended != "" && !moved && !revived && d.Due == 0 {
		// The call may come before, during or after the job's run.
		p.planChange(d, ended, p.between(0, d.Delay+2*d.Task.Run+shortBackoff.Base))
	}
}

// keysPerUse is how many different unique keys each policy for duplicates gets. It is small, so that jobs often
// meet the owner of their key.
const keysPerUse = 3

// drawKey draws a unique key and an expiry. All jobs with the same key use the same policy for duplicates. If the
// work has neither, no random number is used, so that these features do not change the plan that a seed gives for
// other scenarios.
func (p *planner) drawKey(d *draft) {
	if p.w.Unique+p.w.Expiring == 0 || d.ID != "" || d.By != ByLibrary {
		return
	}
	if p.share(p.w.Expiring) {
		d.Expires = time.Millisecond
	}
	if !p.share(p.w.Unique) {
		return
	}
	uses := []string{"refuse", "refuse", "replace", "update", "for", "while"}
	use := uses[p.rand.IntN(len(uses))]
	d.Unique, d.OnDuplicate = fmt.Sprintf("%s:%d", use, p.rand.IntN(keysPerUse)), history.Refuse
	switch use {
	case "for":
		d.UniqueFor = time.Second
	case "while":
		d.UniqueWhile = queue.Waiting
	default:
		d.OnDuplicate = use
	}
}

// drawEnd draws whether its producer cancels or removes a job.
func (p *planner) drawEnd() string {
	switch r := p.rand.IntN(1000); {
	case r < p.w.Cancelled:
		return Cancel
	case r < p.w.Cancelled+p.w.Removed:
		return Remove
	}
	return ""
}

// drawOutcome draws what the handler does. It returns true if the job is to be
// revived.
func (p *planner) drawOutcome(d *draft) (revived bool) {
	r := p.rand.IntN(1000)
	is := func(share int) bool { r -= share; return r < 0 }
	t := &d.Task
	switch {
	case is(p.w.Failing):
		k := 1 + p.rand.IntN(2)
		t.Acts, d.Max = append(slices.Repeat([]Act{Fail}, k), OK), k+2
	case is(p.w.Panicking):
		t.Acts = []Act{Panic, OK}
	case is(p.w.Snoozing):
		t.Acts, t.Nap = []Act{Snooze}, p.between(50*time.Millisecond, 500*time.Millisecond)
	case is(p.w.Dropping):
		t.Acts = []Act{Discard}
	case is(p.w.Doomed):
		t.Acts, d.Max = []Act{Fail}, 2
	case is(p.w.IgnoringContext):
		t.Acts = []Act{IgnoreContext}
	case is(p.w.Parents):
		t.Acts, t.Children = []Act{Child}, 1+p.rand.IntN(3)
	case is(p.w.Overrun):
		t.Acts, d.Timeout = []Act{Overrun, OK}, overrunTimeout+p.w.Longest
	case is(p.w.Long):
		t.Run = 2 * p.s.PullLease
	case is(p.w.Revived):
		t.Acts, d.Max = []Act{Fail}, 1+p.rand.IntN(2)
		return true
	case is(p.w.Once):
		if d.Max = 1; r%2 == 0 {
			t.Acts = []Act{IgnoreContext}
		}
	}
	return false
}

// addDuplicate adds the same job, with the same id, a second time to the same call. Kelpie must refuse one of the
// two.
func (p *planner) addDuplicate(d *draft, i int) {
	p.groups++
	d.ID, d.Group = fmt.Sprintf("chosen-%d", i+1), p.groups
	p.items = append(p.items, &draft{Item: d.Item})
}

// drawCall draws how the job is enqueued.
func (p *planner) drawCall(d *draft) {
	r := p.rand.IntN(1000)
	is := func(share int) bool { r -= share; return r < 0 }
	switch {
	case d.Due > 0:
		p.join(d, "together", func() int { return togetherGroup })
	case is(p.w.CLI):
		d.By, d.Backoff = ByCLI, queue.Backoff{}
		p.join(d, ByCLI, func() int { return max(1, p.rand.IntN(2*largestGroup)-largestGroup) })
	case is(p.w.Batched):
		p.join(d, ByLibrary, func() int { return 2 + p.rand.IntN(largestGroup-1) })
	case is(p.w.Impatient):
		d.GiveUp = p.between(longestGiveUp/20, longestGiveUp)
	}
}

// join adds an item to the call that its producer is collecting for this way of enqueuing. When a new call begins,
// the function "size" gives its number of items.
func (p *planner) join(d *draft, way string, size func() int) {
	key := fmt.Sprintf("%d %s", d.Producer, way)
	g := p.open[key]
	if g == nil {
		p.groups++
		g = &group{n: p.groups, size: size()}
		p.open[key] = g
	}
	if g.items = append(g.items, d); len(g.items) == g.size {
		g.close()
		delete(p.open, key)
	}
}

// close gives all items of a group its number and the time of the last one.
func (g *group) close() {
	last := g.items[len(g.items)-1]
	for _, d := range g.items {
		d.At, d.Group = last.At, g.n
	}
}

// planChange plans another change of a job, so long after its enqueue.
func (p *planner) planChange(d *draft, verb string, after time.Duration) {
	f := &draft{of: d, Item: Item{
		Producer: d.Producer, At: after, Verb: verb, By: ByLibrary, Queue: d.Queue, Priority: d.Priority, Max: d.Max,
	}}
	if verb == Reschedule {
		f.Delay = p.between(0, p.w.Later)
	}
	p.items = append(p.items, f)
}

// numbered sorts the items by time, and gives them their numbers.
func (p *planner) numbered() []Item {
	for _, d := range p.items {
		if d.of != nil {
			d.At += d.of.At // only here, because joining a call may have changed the time of the enqueue
		}
	}
	slices.SortStableFunc(p.items, func(a, b *draft) int { return cmp.Compare(a.At, b.At) })
	for i, d := range p.items {
		d.N = i + 1
	}
	out := make([]Item, len(p.items))
	for i, d := range p.items {
		if d.of != nil {
			d.Of = d.of.N
		}
		d.isMany = p.isMany(d.Item)
		out[i] = d.Item
	}
	return out
}

// cliShare is the share of the operator's actions that use the command line, of a
// thousand.
const cliShare = 300

// planOperator plans the actions of the operator, one after the other. Each pause is
// followed by a resume, and each limit is removed, so that all jobs can end. Only
// the last queue is ever purged.
func (p *planner) planOperator() {
	at := p.between(500*time.Millisecond, time.Second)
	act := func(verb, queue string, most int) {
		by := ByLibrary
		if p.share(cliShare) {
			by = ByCLI
		}
		p.items = append(p.items, &draft{Item: Item{Producer: p.w.Producers + 1, At: at, Verb: verb, By: by, Queue: queue, Max: most}})
	}
	last := p.s.Queues[len(p.s.Queues)-1]
	for i := 0; at < p.s.Duration; i++ {
		q := p.s.Queues[p.rand.IntN(len(p.s.Queues))]
		switch i % 4 {
		case 0, 2:
			if i%4 == 2 {
				q = last
			}
			act(Pause, q, 0)
			at += p.between(300*time.Millisecond, 1500*time.Millisecond)
			if i%4 == 2 {
				act([]string{Purge, Cancel}[i/4%2], q, 0)
			}
			act(Resume, q, 0)
		case 1:
			act(Limit, q, 1+p.rand.IntN(4))
			at += p.between(500*time.Millisecond, 2*time.Second)
			act(Limit, q, 0)
		case 3:
			act(Revive, q, 0)
		}
		at += p.between(100*time.Millisecond, 600*time.Millisecond)
	}
}

// whole reports whether an item is about a whole queue.
func (it Item) whole() bool { return it.Of == 0 && it.Verb != Enqueue }
