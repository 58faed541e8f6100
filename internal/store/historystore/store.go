// Package historystore stores and reads the statistics of queues: how many jobs came, completed and failed in
// past minutes, hours and days, when each kind of job last completed, and how long its runs usually take. The
// dashboard draws its charts from these numbers, and circuit breakers use them to recognize jobs that hang.
//
// The package owns a queue's keys rates, worked, kindruns, kinderrors and longest:KIND. It also folds the counters
// that scripts add to the hash minutes into rates. It reads the keys of jobs and groups, but never changes the
// state of a job.
package historystore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a [store.Store].
type Store struct{ *store.Store }

// Of returns the calls of this package for the namespace of owner. It does no I/O and allocates nothing.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
