package queuestore

import "github.com/kelpiehq/kelpie/internal/store"

// Store has the calls of this package.
type Store struct{ *store.Store }

// Of returns the calls for a store or a client.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
