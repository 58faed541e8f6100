// Package sweepstore contains the calls to Redis that the sweeper makes. The sweeper is the elected leader of
// the nodes. It promotes delayed jobs that are due, recovers the jobs of crashed nodes, deletes expired jobs,
// and checks that the keys of a queue agree with each other.
//
// The package owns the sweeper's epoch and the shared records of crashed nodes. It changes jobs only through
// scripts that check the epoch, so that a queue refuses a former sweeper that has not yet noticed its successor.
package sweepstore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a [store.Store].
type Store struct{ *store.Store }

// Of returns the calls of this package for the namespace of owner. It does no I/O and allocates nothing.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
