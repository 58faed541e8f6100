// Package schedulestore stores schedules, fires their ticks, and reads the results of their runs. A tick is a
// time at which a schedule starts a job. Package scheduler decides when a tick is due.
//
// The package owns the shared hashes "schedules" and "apps", and the hash "fired" of each queue, which records the
// last tick and the runs of each schedule. It stores jobs only through the script fire.lua, which records a tick
// and enqueues the tick's job in one atomic step, so that no tick makes two jobs.
package schedulestore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a [store.Store].
type Store struct{ *store.Store }

// Of returns the calls of this package for the namespace of owner. It does no I/O and allocates nothing.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
