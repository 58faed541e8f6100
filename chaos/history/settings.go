package history

import "time"

// Each scenario of the chaos tests chooses how large the cluster is and which jobs it gets. These choices are saved
// in run.json, because the processes of the run read them there, and so does the judge: it needs the number of
// workers to check concurrency, for example, and the lease to judge a recovery.

// Settings describes the cluster of a run and its work.
type Settings struct {
	Nodes     int           `json:"nodes"`
	Workers   int           `json:"workers"` // how many jobs each node runs at a time
	Queues    []string      `json:"queues"`
	Jobs      int           `json:"jobs"`
	Duration  time.Duration `json:"duration"` // how long faults and new jobs keep coming, ns
	Heartbeat time.Duration `json:"heartbeat"`
	Silence   time.Duration `json:"silence"`
	Lease     time.Duration `json:"lease"`
	Drain     time.Duration `json:"drain"`  // how long a stopping node lets its jobs finish
	Settle    time.Duration `json:"settle"` // after the last fault all jobs must end within this time
	// Topology describes Redis and the network, such as "one redis-server" or "sentinel: 1 master, 2 replicas".
	Topology string `json:"topology"`
	Work     Work   `json:"work"`
	Reloads  bool   `json:"reloads,omitempty"`  // the nodes have a configuration file, so that they can reload it
	Soak     bool   `json:"soak,omitempty"`     // a long run that looks for leaks; see package soak
	Crontabs bool   `json:"crontabs,omitempty"` // three hosts run a crontab, and the nodes send notifications

	// A run with --delays simulates a real network and a real disk. RoundTrip is then the time of a round trip
	// between two hosts, and Sync is the time that Redis needs to sync a write to disk.
	RoundTrip time.Duration `json:"round_trip,omitempty"`
	Sync      time.Duration `json:"sync,omitempty"`

	// At each of the times in Bursts, counted from Run.Begin, BurstJobs further short jobs are enqueued at once.
	Bursts    []time.Duration `json:"bursts,omitempty"`
	BurstJobs int             `json:"burst_jobs,omitempty"`

	// PullWorkers is the number of processes that lease jobs over HTTP, each up to Workers at a time. If there are
	// any, the nodes run no handlers themselves, unless PullQueue is set.
	PullWorkers int           `json:"pull_workers,omitempty"`
	PullLease   time.Duration `json:"pull_lease,omitempty"`   // how long a pull worker may be silent
	PullDurable bool          `json:"pull_durable,omitempty"` // a lease outlives the node that granted it
	// PullQueue, if set, is the only queue of the pull workers. The nodes serve the other queues.
	PullQueue string `json:"pull_queue,omitempty"`

	// PullAhead makes pull workers prefetch. A worker divides its slots among the queues, and asks each queue for
	// this many jobs more than it has free slots.
	PullAhead int `json:"pull_ahead,omitempty"`
}

// Work describes the jobs of a run. Shares are per thousand jobs; the remaining jobs are
// due at once and succeed.
type Work struct {
	Producers       int           `json:"producers"` // number of processes; they spread the jobs evenly over Duration
	Shortest        time.Duration `json:"shortest"`  // each handler runs for a random time of at least Shortest
	Longest         time.Duration `json:"longest"`   // and at most Longest
	Delayed         int           `json:"delayed"`   // share that is due later
	Later           time.Duration `json:"later"`     // the longest delay of those jobs
	Together        bool          `json:"together"`  // all delayed jobs are enqueued at once and are due at Begin + Later
	Even            bool          `json:"even"`      // all jobs have one priority, so only the due time decides which is next
	Failing         int           `json:"failing"`   // share whose first attempts fail
	Panicking       int           `json:"panicking"` // share whose first attempt panics
	Snoozing        int           `json:"snoozing"`
	Dropping        int           `json:"dropping"`  // share that its handler discards
	Doomed          int           `json:"doomed"`    // share that fails until it is dead
	IgnoringContext int           `json:"deaf"`      // share whose handler ignores its context
	Parents         int           `json:"parents"`   // share that enqueues further jobs
	Chosen          int           `json:"chosen"`    // share whose id the producer chooses
	CLI             int           `json:"cli"`       // share that is enqueued by the command line
	Batched         int           `json:"batched"`   // share that is enqueued by EnqueueMany
	Impatient       int           `json:"impatient"` // share whose caller gives up at once, so that the outcome may be unknown
	Moved           int           `json:"moved"`     // share that is delayed and rescheduled
	// Revived is the share that fails until it is dead, and is then retried by an operator.
	Revived   int  `json:"revived"`
	Twins     int  `json:"twins"`     // share that is enqueued twice in one batch, under one chosen id
	Overrun   int  `json:"overrun"`   // share whose first attempt runs into its timeout
	Cancelled int  `json:"cancelled"` // share that its producer cancels at some time
	Removed   int  `json:"removed"`   // share that its producer removes in any state
	Operator  bool `json:"operator"`  // one more process acts on whole queues, see package load

	Unique    int `json:"unique,omitempty"`    // share with a unique key
	Expiring  int `json:"expiring,omitempty"`  // share that expires unless it starts at once
	Schedules int `json:"schedules,omitempty"` // number of schedules; each fires every second
	Long      int `json:"long,omitempty"`      // share that runs for twice Settings.PullLease
	Once      int `json:"once,omitempty"`      // share with one attempt; half of their handlers ignore their context
	Grouped   int `json:"grouped,omitempty"`   // share with a group; the run then also changes limits and rates
	Flows     int `json:"flows,omitempty"`     // number of flows, in addition to the other jobs

	UsualBackoff bool `json:"usual_backoff,omitempty"`  // jobs have the default backoff, so their retries may wait for an outage
	Attempts     int  `json:"attempts,omitempty"`       // allowed attempts of each job; default 3
	MayMissTicks bool `json:"may_miss_ticks,omitempty"` // schedules have the default policy for missed ticks, and not "all"

	Edited bool `json:"edited,omitempty"` // the run edits and moves jobs, and kills the commands that do so
	// Written makes each attempt write output, which the run follows through the nodes. In a soak, only some jobs
	// write output.
	Written bool `json:"written,omitempty"`

	// CallSize is how many jobs the handlers of nodes take in one call. In a soak it applies to only one queue.
	CallSize int `json:"call_size,omitempty"`

	GroupedQueue string `json:"grouped_queue,omitempty"` // the only queue with groups; default: all queues have groups
	// LimitedQueue is the queue whose limit and rate the run keeps setting and removing.
	LimitedQueue string `json:"limited_queue,omitempty"`

	// WaitReplicas is how many replicas must confirm each enqueue. Otherwise its outcome counts as unknown.
	WaitReplicas int `json:"wait_replicas,omitempty"`
	InFlight     int `json:"in_flight,omitempty"` // concurrent calls of each producer; default 32

	Resume ResumeWork `json:"resume,omitzero"`
}

// HasGroups reports whether jobs of a queue get groups.
func (w Work) HasGroups(queue string) bool {
	return w.Grouped > 0 && (w.GroupedQueue == "" || w.GroupedQueue == queue)
}
