// Package bulkstore contains the calls to Redis with which operators retry, cancel and remove many jobs at once.
// Package queue runs such a bulk operation in bounded steps. This package selects the jobs, orders them so that
// strict groups stay in order if the operation stops halfway, and tells the flows whose jobs are affected.
//
// The only keys that the package owns are the locks of flows. It reads the lists of jobs, and marks the records of
// flows. Package jobstore runs the scripts that change the selected jobs.
package bulkstore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a [store.Store].
type Store struct{ *store.Store }

// Of returns the calls of this package for the namespace of owner. It does no I/O and allocates nothing.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
