package history

import "time"

// Settings of the cluster and of the work.
type Settings struct {
	Nodes     int           `json:"nodes"`
	Workers   int           `json:"workers"` // active jobs of each node
	Queues    []string      `json:"queues"`
	Jobs      int           `json:"jobs"`
	Duration  time.Duration `json:"duration"` // of faults and work, ns
	Heartbeat time.Duration `json:"heartbeat"`
	Silence   time.Duration `json:"silence"`
	Lease     time.Duration `json:"lease"`
	Drain     time.Duration `json:"drain"`    // of a node that stops
	Settle    time.Duration `json:"settle"`   // after the last fault all jobs must end within this time
	Topology  string        `json:"topology"` // "one redis-server", "sentinel: 1 master, 2 replicas", ...; with the network
	Work      Work          `json:"work"`
	Reloads   bool          `json:"reloads,omitempty"`  // the nodes have a configuration file, so that they can reload it
	Soak      bool          `json:"soak,omitempty"`     // see package soak
	Crontabs  bool          `json:"crontabs,omitempty"` // three hosts run a crontab, and the nodes send notifications

	// A run with delays has these times for a round trip between two hosts, and for a sync of Redis.
	RoundTrip time.Duration `json:"round_trip,omitempty"`
	Sync      time.Duration `json:"sync,omitempty"`

	// At each of these times after Begin, so many further short jobs are enqueued at once.
	Bursts    []time.Duration `json:"bursts,omitempty"`
	BurstJobs int             `json:"burst_jobs,omitempty"`

	// With PullWorkers the nodes run no handlers. So many processes lease the jobs over HTTP,
	// each up to Workers at a time.
	PullWorkers int           `json:"pull_workers,omitempty"`
	PullLease   time.Duration `json:"pull_lease,omitempty"`   // how long one of them may be silent
	PullDurable bool          `json:"pull_durable,omitempty"` // their leases outlive their nodes
	PullQueue   string        `json:"pull_queue,omitempty"`   // if set, they serve only this queue, and the nodes the others

	// With PullAhead a worker divides its slots among the queues, and asks each queue for so many
	// jobs beyond them.
	PullAhead int `json:"pull_ahead,omitempty"`
}

// Work describes the jobs of a run. Shares are per thousand jobs; the remaining jobs are
// due at once and succeed.
type Work struct {
	Producers       int           `json:"producers"` // processes; they spread the jobs evenly over Duration
	Shortest        time.Duration `json:"shortest"`  // a handler runs for a drawn time, from here
	Longest         time.Duration `json:"longest"`   // to here
	Delayed         int           `json:"delayed"`   // share that is due later
	Later           time.Duration `json:"later"`     // at most so much later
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
	Revived         int           `json:"revived"`   // share that fails until it is dead and is revived then
	Twins           int           `json:"twins"`     // share that is enqueued twice in one batch, under one chosen id
	Overrun         int           `json:"overrun"`   // share whose first attempt runs into its timeout
	Cancelled       int           `json:"cancelled"` // share that its producer cancels at some time
	Removed         int           `json:"removed"`   // share that its producer removes in any state
	Operator        bool          `json:"operator"`  // one more process acts on whole queues, see package load

	Unique    int `json:"unique,omitempty"`    // share with a unique key
	Expiring  int `json:"expiring,omitempty"`  // share that expires unless it starts at once
	Schedules int `json:"schedules,omitempty"` // number of schedules; each fires every second
	Long      int `json:"long,omitempty"`      // share that runs for twice Settings.PullLease
	Once      int `json:"once,omitempty"`      // share with one attempt; half of their handlers ignore their context
	Grouped   int `json:"grouped,omitempty"`   // share with a group; the run also changes limits and rates
	Flows     int `json:"flows,omitempty"`     // number of flows, beside the other jobs

	UsualBackoff bool `json:"usual_backoff,omitempty"`  // jobs have the default backoff, so their retries may wait for an outage
	Attempts     int  `json:"attempts,omitempty"`       // of each job; default 3
	MayMissTicks bool `json:"may_miss_ticks,omitempty"` // schedules have the default policy for missed ticks, and not "all"

	Edited  bool `json:"edited,omitempty"`  // the run edits and moves jobs, and kills these commands
	Written bool `json:"written,omitempty"` // each attempt writes output, which the run follows through the nodes; in a soak only some

	CallSize int `json:"call_size,omitempty"` // the handlers of nodes take so many jobs in one call; in a soak only some

	GroupedQueue string `json:"grouped_queue,omitempty"` // the only queue with groups; default: all have some
	LimitedQueue string `json:"limited_queue,omitempty"` // the run sets and removes its limit and its rate

	WaitReplicas int `json:"wait_replicas,omitempty"` // of each enqueue; without their confirmation its outcome is unknown
	InFlight     int `json:"in_flight,omitempty"`     // calls of a producer at a time; default 32

	Resume ResumeWork `json:"resume,omitzero"`
}

// HasGroups reports whether jobs of a queue get groups.
func (w Work) HasGroups(queue string) bool {
	return w.Grouped > 0 && (w.GroupedQueue == "" || w.GroupedQueue == queue)
}
