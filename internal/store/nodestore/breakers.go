package nodestore

import (
	"time"
)

// A kind of job can fail or hang on one node while it works on the others, for example after a bad release. Each
// node reports such trouble in its NodeInfo, with the types of this file, so that operators and rollouts can see
// where it is. A circuit breaker is the mechanism that pauses a failing kind on one node or worker. These types
// only carry the reports, and decide nothing.

// BreakerInfo describes the circuit breaker of a node or pull worker that has failed at least 10 attempts of one
// kind in a row. A timeout or a crash counts as 5 failures. A pull worker is a program that gets its jobs from a
// node over HTTP.
type BreakerInfo struct {
	// Kind is the kind of the jobs that fail.
	Kind string `json:"kind"`

	// Worker is the name of the pull worker, or "" for the node's own handler. "HOST:*" stands for the workers
	// that keep restarting on that host, and "*" for any workers with new names.
	Worker string `json:"worker,omitempty"`

	// Queue is the queue of the last job that failed.
	Queue string `json:"queue"`

	// Error is the first line of the last error.
	Error string `json:"error"`

	// Since is when this node or worker began to do worse than the others, or else when its series of failures
	// began. The time is by Redis's clock.
	Since time.Time `json:"since"`

	// Open is true while this node or worker pauses the kind. It is false if the others fail the kind as well.
	Open bool `json:"open"`

	// Others counts the nodes and pull workers that take this kind from Queue and do not fail it.
	Others int `json:"others"`

	// CompletedElsewhere is true if one of the Others has completed a new job, while this node or worker has
	// failed again.
	CompletedElsewhere bool `json:"completed_elsewhere"`

	// FailedAt is the time of the last failure, by Redis's clock.
	FailedAt time.Time `json:"failed_at,omitzero"`

	// Crashed is true if the last failure was a crash.
	Crashed bool `json:"crashed,omitempty"`
}

// WaitingRetriesInfo describes the retries of one kind that a node has put off, for its own handler or for its
// pull workers. They wait because every attempt of the kind fails, as in an outage of a database.
type WaitingRetriesInfo struct {
	// Kind is the kind of the jobs.
	Kind string `json:"kind"`

	// Queue is the queue of the jobs.
	Queue string `json:"queue"`

	// Error is the first line of the last error.
	Error string `json:"error"`

	// Jobs counts the retries that this node has put off, and that are not due again yet.
	Jobs int `json:"jobs"`
}

// NeverCompletedInfo describes a kind that has just failed on a node or pull worker, and that has not completed
// there since the node or worker started, or since it reloaded the kind's program. That is the first sign of a
// bad release, so a rollout waits while it is reported.
type NeverCompletedInfo struct {
	// Kind is the kind of the jobs that fail.
	Kind string `json:"kind"`

	// Worker has the same meaning as BreakerInfo.Worker.
	Worker string `json:"worker,omitempty"`

	// Queue is the queue of the last job that failed.
	Queue string `json:"queue"`

	// OthersDoBetter is true if the failures here add up to 10 or more, while another node or worker has
	// completed a new job. An error counts as 1, and a timeout or a crash as 5.
	OthersDoBetter bool `json:"others_do_better"`
}

// LongJobsInfo describes jobs that may hang: they have been running on one node or pull worker for far longer
// than the others need for that kind.
type LongJobsInfo struct {
	// Kind is the kind of the long jobs.
	Kind string `json:"kind"`

	// Worker is the name of the pull worker, or "" for the node's own handler.
	Worker string `json:"worker,omitempty"`

	// Queue is the queue of the long jobs.
	Queue string `json:"queue"`

	// Jobs is the number of long jobs.
	Jobs int `json:"jobs"`

	// Since is when the oldest of these jobs started, by Redis's clock.
	Since time.Time `json:"since"`

	// HoldsLimit is true if the long jobs of this node or worker use up the queue's whole limit of active jobs.
	HoldsLimit bool `json:"holds_limit,omitempty"`

	// HoldsGroups is true if the queue's waiting jobs belong to the same groups as the long jobs, and must wait
	// for the long jobs to end.
	HoldsGroups bool `json:"holds_groups,omitempty"`
}
