package pull

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Operators want to see which pull workers are alive, and which queues and kinds they serve. But a pull worker does
// not register anywhere: it only sends polls (requests for jobs) and heartbeats. So each node keeps a roster of the
// workers that it has recently heard from, and publishes it as part of the node's description in Redis.
//
// The roster is limited in size, because that description is stored again whenever it changes. For the same reason,
// workers that ask for the same queues and kinds share one list of them.

// These limits keep the description of a node small.
const (
	maxListed       = 1000     // the most workers
	maxListedQueues = 100      // the most queues of one worker
	maxListedKinds  = 50       // the most kinds of one worker
	maxListBytes    = 64 << 10 // for the queues and kinds of all workers; further workers are listed with one queue
)

const (
	afterPoll  = 10 * time.Second // how long a worker without a job stays listed after its poll
	afterLease = 3 * time.Second  // how long it stays after its last job; a busy worker needs time to poll again
	queueFor   = 2 * time.Minute  // how long a queue stays listed after the last poll or job; longer than any poll
	calledNow  = 2 * time.Second  // a shorter silence is not reported, so that the description of an idle node stays the same
)

// Roster lists the pull workers that a node knows to be alive: those that poll the node, and those whose leases the
// node watches. It does no I/O. The zero value is ready to use, and safe for concurrent use.
type Roster struct {
	mu      sync.Mutex
	workers map[identity]*listed
}

// identity tells workers apart. If two agents ("kelpie cron") use the same name, each gets its own entry, so that
// operators notice a cloned machine.
type identity struct{ name, agentID string }

func (a identity) compare(b identity) int {
	return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.agentID, b.agentID))
}

// listed is a worker in a Roster.
type listed struct {
	address   string
	slots     int
	queues    map[string]time.Time // when it last asked for each, or held one of its jobs
	kinds     string               // separated by spaces
	moreKinds int
	agent     cronqueue.Description

	polls    int // how many of its polls are open
	calledAt time.Time
	until    time.Time // the worker stays listed at least until then
}

// Held is a job that a worker holds.
type Held struct{ Worker, Queue string }

// entry returns the worker's entry, and adds one for a new worker. It returns nil for a new worker if the roster is
// full. The caller holds mu.
func (r *Roster) entry(id identity) *listed {
	if r.workers == nil {
		r.workers = map[identity]*listed{}
	}
	if r.workers[id] == nil && len(r.workers) < maxListed {
		r.workers[id] = &listed{queues: map[string]time.Time{}, calledAt: time.Now()}
	}
	return r.workers[id]
}

func (w *listed) addQueue(name string, now time.Time) {
	if _, known := w.queues[name]; known || len(w.queues) < maxListedQueues {
		w.queues[name] = now
	}
}

// Poll notes that a worker has opened a poll. Call end when the poll is over. hasLeft says that the worker has
// broken off the poll, so that it is not kept on the list for a next poll.
func (r *Roster) Poll(p Request) (end func(hasLeft bool)) {
	kinds := jobdata.AnyKind
	if len(p.Kinds) > 0 {
		kinds = strings.Join(p.Kinds[:min(len(p.Kinds), maxListedKinds)], " ")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	id := identity{name: p.Worker}
	if p.Agent != nil {
		id.agentID = p.Agent.ID
	}
	w, now := r.entry(id), time.Now()
	if w == nil {
		return func(bool) {}
	}
	if p.Agent != nil {
		w.agent = *p.Agent
		// An agent's first polls have no id yet, so they have made an entry of their own. Clear the faults of that
		// entry, because this poll reports the current number.
		if before := r.workers[identity{name: p.Worker}]; before != nil && before != w {
			before.agent.Faults = 0
		}
	}
	w.polls++
	w.address, w.slots = p.Address, p.Slots
	w.kinds, w.moreKinds = kinds, max(len(p.Kinds)-maxListedKinds, 0)
	for _, name := range p.Queues {
		w.addQueue(name, now)
	}
	return func(hasLeft bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		w.polls--
		w.calledAt = time.Now()
		w.until = w.calledAt.Add(afterPoll)
		if hasLeft {
			w.until = time.Time{}
		}
	}
}

// Heard notes that a listed worker has sent a heartbeat to any node. ago is the age of that heartbeat.
func (r *Roster) Heard(worker string, ago time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w, at := r.workers[identity{name: worker}], time.Now().Add(-max(ago, 0)); w != nil && at.After(w.calledAt) {
		w.calledAt = at
	}
}

// Describe returns the live workers, grouped by the queues and kinds that they ask for, and forgets all other
// workers. held must have one entry for each lease that the node watches.
func (r *Roster) Describe(held []Held) (all []nodestore.PullWorkersInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, jobs := time.Now(), map[identity]int{}
	for _, h := range held {
		if w := r.entry(identity{name: h.Worker}); w != nil {
			jobs[identity{name: h.Worker}]++
			w.addQueue(h.Queue, now)
			w.until = slices.MaxFunc([]time.Time{w.until, now.Add(afterLease)}, time.Time.Compare)
		}
	}
	maps.DeleteFunc(r.workers, func(_ identity, w *listed) bool { return w.polls == 0 && now.After(w.until) })
	index, bytes := map[interest]int{}, 0
	for _, id := range slices.SortedFunc(maps.Keys(r.workers), identity.compare) {
		w := r.workers[id]
		asks := w.interest(now)
		if _, known := index[asks]; !known && bytes > maxListBytes {
			asks = asks.short()
		}
		if _, known := index[asks]; !known {
			index[asks] = len(all)
			all = append(all, asks.info())
			bytes += len(asks.queues) + len(asks.kinds)
		}
		same := &all[index[asks]]
		same.Workers = append(same.Workers, w.info(id, jobs[id], now))
	}
	return all
}

func (w *listed) info(id identity, jobs int, now time.Time) nodestore.PullWorkerInfo {
	info := nodestore.PullWorkerInfo{Name: id.name, Slots: w.slots, Jobs: jobs, AgentID: id.agentID, UnreportedFaults: w.agent.Faults}
	info.FormerHost, info.PresentHost = w.agent.Former, w.agent.Present
	if blame.HostOf(id.name) == id.name {
		info.Address = w.address
	}
	if silent := now.Sub(w.calledAt); w.polls == 0 && silent >= calledNow {
		info.SilentMS = silent.Truncate(time.Second).Milliseconds()
	}
	return info
}

// interest is the set of queues and kinds that a worker asks for. The names are joined by spaces, so that an
// interest can be the key of a map.
type interest struct {
	queues, kinds string
	moreKinds     int
}

// interest returns what the worker asks for. It first forgets the queues that the worker has not used for queueFor.
func (w *listed) interest(now time.Time) interest {
	maps.DeleteFunc(w.queues, func(_ string, at time.Time) bool { return now.Sub(at) > queueFor })
	return interest{strings.Join(slices.Sorted(maps.Keys(w.queues)), " "), w.kinds, w.moreKinds}
}

// short returns a smaller form for a description that has grown too large. It keeps the first queue, and only the
// number of kinds.
func (i interest) short() interest {
	i.queues, _, _ = strings.Cut(i.queues, " ")
	if i.kinds != jobdata.AnyKind {
		i.kinds, i.moreKinds = "", i.moreKinds+len(strings.Fields(i.kinds))
	}
	return i
}

func (i interest) info() nodestore.PullWorkersInfo {
	return nodestore.PullWorkersInfo{Queues: strings.Fields(i.queues), Kinds: slices.Sorted(strings.FieldsSeq(i.kinds)), MoreKinds: i.moreKinds}
}
