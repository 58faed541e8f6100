// Package admin has the actions of operators. The command line, the HTTP API and the dashboard
// read the input, check rights, ask and print. This package acts, and writes the audit log.
//
// An action on many jobs has three steps:
//
//	Selection ─Resolve▶ queue.Filter ─Count▶ Plan ─Apply▶ progress
//
// The caller shows the plan and asks. Apply changes no more jobs than the plan has, and none that
// came after the count.
//
// # Add an operator's action
//
//  1. Add its name in the audit log to internal/store/auditlog.go, and its past tense to
//     node/dashboard/audit.go.
//  2. Add a method of Operator that acts and records. An action on jobs by id and by filter is a
//     JobAction instead, with a row in TestAnActionKeepsToTheConfirmedJobs.
//  3. Call it through connect.Operator in a command, and through operator() in a route of the API
//     or the dashboard. TestOnlyAdminWritesTheAuditLog refuses an entry from anywhere else.
//
// # Add a filter
//
//  1. Add a field to queue.Filter, and to its methods reads and fitsSearched. If a retry can
//     change its verdict, add it to lasting too.
//  2. Add it to Selection, Fields and Selection.Filter. That gives the flag, the parameter and
//     field of the API, their checks, and the words in the audit log.
//  3. For the dashboard, add it to filterParams and words in selection.go, and to the form.
package admin

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Operator acts under a name. Its methods do not check rights.
type Operator struct {
	Client *queue.Client
	Name   string // for the audit log

	// IsRoutine says that a program acts, whose many entries must not push out those of people.
	IsRoutine bool

	// Recorded gets the entries of each action that has changed something. err says that the
	// audit log lacks some of them. That does not fail the action.
	Recorded func(entries []store.AuditEntry, err error)
}

// record writes the audit log, also if ctx has ended. It stops at the first error.
func (o Operator) record(ctx context.Context, entries ...store.AuditEntry) {
	var err error
	for i := 0; i < len(entries) && err == nil; i++ {
		entries[i].IsRoutine = o.IsRoutine
		err = o.Client.Store().Record(o.named(ctx), entries[i])
	}
	if len(entries) > 0 {
		o.Recorded(entries, err)
	}
}

// finish records an action unless it has failed with err, which it returns.
func (o Operator) finish(ctx context.Context, err error, entries ...store.AuditEntry) error {
	if err == nil {
		o.record(ctx, entries...)
	}
	return err
}

// named adds the operator's name to ctx, for the calls that store it.
func (o Operator) named(ctx context.Context) context.Context { return store.WithActor(ctx, o.Name) }

// jobEntry returns the entry of an action on one job. Call it first, since the action may delete the job.
func (o Operator) jobEntry(ctx context.Context, what, q, id string) store.AuditEntry {
	return store.AuditEntry{What: what, Queue: q, Target: id, Job: id, Count: 1, Kind: o.kindsOf(ctx, q, []string{id})[0]}
}

// kindsOf returns the kind of each job for the audit log, or "" if it cannot read the kind.
func (o Operator) kindsOf(ctx context.Context, q string, ids []string) []string {
	ctx, cancel := context.WithTimeout(sentinel.Unconfirmed(ctx), time.Second)
	defer cancel()
	if queue.CheckName("queue", q) != nil {
		return make([]string, len(ids))
	}
	headers, _ := o.Client.Store().Headers(ctx, q, view.Map(ids, func(id string) any { return id })) // the action meets an error too
	return view.Map(headers, func(h jobdata.Header) string { return h.Kind })
}
