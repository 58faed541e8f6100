package queue

import "time"

// BreakerInfo describes a node or pull worker that has failed at least 10 attempts of a kind in a row.
// A timeout or a crash counts as 4.
type BreakerInfo struct {
	Kind   string    `json:"kind"`
	Worker string    `json:"worker,omitempty"` // "" for the node's own handler; "HOST:*" for workers that keep restarting there, "*" for any with new names
	Queue  string    `json:"queue"`            // of the last job
	Error  string    `json:"error"`            // the first line of the last one
	Since  time.Time `json:"since"`            // by Redis's clock
	Open   bool      `json:"open"`             // the kind pauses there; false if the others fail it as well

	// Others counts the nodes and pull workers that take this kind from Queue and do not fail it.
	// CompletedElsewhere says that one of them has completed a new job, while this one failed again.
	Others             int  `json:"others"`
	CompletedElsewhere bool `json:"completed_elsewhere"`

	// FailedAt is the time of the last failure, by Redis's clock, and Crashed says that it was a crash.
	FailedAt time.Time `json:"failed_at,omitzero"`
	Crashed  bool      `json:"crashed,omitempty"`
}

// NeverCompletedInfo describes a kind that a node or pull worker has just failed, and has not completed
// since it started or reloaded the kind's program. That is the first sign of a bad release, so a
// rollout waits for it to end.
type NeverCompletedInfo struct {
	Kind   string `json:"kind"`
	Worker string `json:"worker,omitempty"` // as in BreakerInfo
	Queue  string `json:"queue"`            // of the last job

	// OthersDoBetter says that its failures count 10 or more, while another one has completed a new job.
	// An error counts 1, and a timeout or crash 4.
	OthersDoBetter bool `json:"others_do_better"`
}

// LongJobsInfo describes jobs that run far longer on one node or pull worker than the others need.
type LongJobsInfo struct {
	Kind       string    `json:"kind"`
	Worker     string    `json:"worker,omitempty"` // "" for the node's own handler
	Queue      string    `json:"queue"`
	Jobs       int       `json:"jobs"`
	Since      time.Time `json:"since"`                 // the start of the oldest, by Redis's clock
	HoldsLimit bool      `json:"holds_limit,omitempty"` // its long jobs hold all places of the queue's limit

	// HoldsGroups says that the waiting jobs of the queue are in the groups of its long jobs, and wait for these.
	HoldsGroups bool `json:"holds_groups,omitempty"`
}
