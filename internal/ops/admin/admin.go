// Package admin carries out the actions of operators, such as pausing a queue or retrying dead
// jobs, and records them in the audit log. The command line, the HTTP API and the dashboard share
// it. They only read the input, check rights, ask for confirmation and print the result.
//
// An action on many jobs takes three steps:
//
//	Selection ─Resolve▶ queue.Filter ─Count▶ Plan ─Apply▶ progress
//
// After Count, the caller shows the plan and asks the operator to confirm it. Apply changes no more
// jobs than were counted, and no job that arrived after the count.
//
// # Add an operator's action
//
//  1. Add its name in the audit log to internal/store/auditlog.go, and its past tense to
//     node/dashboard/audit.go.
//  2. Add a method of Operator that acts and writes the audit entry. If the action selects jobs by id
//     and by filter, add a JobAction instead, with a row in TestAnActionKeepsToTheConfirmedJobs.
//  3. Call it through connect.Operator in a command, and through operator() in a route of the API
//     or the dashboard. TestOnlyAdminWritesTheAuditLog fails if another package writes an entry.
//
// # Add a filter
//
//  1. Add a field to queue.Filter, and to its methods reads and fitsSearched. If a retry of a job
//     can change whether the job matches, add the field to the method lasting too.
//  2. Add the field to Selection, Fields and Selection.Filter. The flag, the parameter and field
//     of the API, their checks, and the text in the audit log are derived from these.
//  3. For the dashboard, add it to filterParams and words in node/dashboard/selection.go, and to the form.
package admin

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// Operator carries out actions in the name of one person or program. Its methods do not check rights, so the caller
// must do that first.
type Operator struct {
	Client *queue.Client
	Name   string // for the audit log

	// IsRoutine marks the audit entries as made by a program, so that its many entries do not push the entries of
	// people out of the log.
	IsRoutine bool

	// Resumed receives the flows that the retries of this operator change. It may be nil.
	Resumed *bulkstore.ResumedFlows

	// Recorded is called with the audit entries of each action that has changed something. If err is not nil, some
	// of these entries could not be written. The action still counts as successful.
	Recorded func(entries []store.AuditEntry, err error)
}

// record writes entries to the audit log, even if ctx has ended. It stops at the first error.
func (o Operator) record(ctx context.Context, entries ...store.AuditEntry) {
	var err error
	for i := 0; i < len(entries) && err == nil; i++ {
		entries[i].IsRoutine = o.IsRoutine
		err = store.Of(o.Client).Record(o.named(ctx), entries[i])
	}
	if len(entries) > 0 {
		o.Recorded(entries, err)
	}
}

// finish takes the error of an action and returns it. If the error is nil, it first writes the audit entries.
func (o Operator) finish(ctx context.Context, err error, entries ...store.AuditEntry) error {
	if err == nil {
		o.record(ctx, entries...)
	}
	return err
}

// named adds the operator's name to ctx, for the calls that store it.
func (o Operator) named(ctx context.Context) context.Context { return store.WithActor(ctx, o.Name) }

// jobEntry returns the audit entry for an action on one job. Call it before the action, because it reads the job's
// kind and the action may delete the job.
func (o Operator) jobEntry(ctx context.Context, what, q, id string) store.AuditEntry {
	return store.AuditEntry{What: what, Queue: q, Target: id, Job: id, Count: 1, Kind: o.kindsOf(ctx, q, []string{id})[0]}
}

// kindsOf returns the kind of each job for the audit log, or "" if it cannot read the kind.
func (o Operator) kindsOf(ctx context.Context, q string, ids []string) []string {
	ctx, cancel := context.WithTimeout(sentinel.Unconfirmed(ctx), time.Second)
	defer cancel()
	if jobdata.CheckName("queue", q) != nil {
		return make([]string, len(ids))
	}
	// the action itself will report an error of Redis
	headers, _ := store.Of(o.Client).Headers(ctx, q, view.Map(ids, func(id string) any { return id }))
	return view.Map(headers, func(h jobdata.Header) string { return h.Kind })
}
