// Package logstore makes the scripts record each change of a job, and reads that record.
//
// A chaos run must prove that no job was lost, without trusting what the nodes report. So it calls KeepLog for its
// queues. When a node then claims the job 42, the script that makes the claim also appends an entry to a list in
// Redis, in the same atomic step. After the run, the judge reads the entries and replays the life of each job.
//
// The log is only for tests and chaos runs, because nothing trims it.
package logstore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a store.Store.
type Store struct{ *store.Store }

// Of returns the Store of this package for a store.Store or a queue.Client.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
