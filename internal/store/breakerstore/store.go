// Package breakerstore stores the facts by which circuit breakers compare nodes and pull workers. For example, a
// node pauses a kind of job if that kind keeps failing on the node while it completes on other nodes. To notice
// that, each node needs the failure streaks of the others, and must know which pull workers run the kind.
//
// The package owns the failure streaks, the times of the workers' first polls, the lists of pull workers of each
// queue, and the record of which suspect job a pull worker runs. It reads the keys of running jobs, but never
// changes the state of a job. The rule that judges the streaks is in package blame.
package breakerstore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a [store.Store].
type Store struct{ *store.Store }

// Of returns the calls of this package for the namespace of owner. It does no I/O and allocates nothing.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
