// Package queuestore changes and measures whole queues.
//
// For example, an operator sees that the queue mail uses much memory (Bytes), and that most of it belongs to one
// kind (Kinds). She pauses the queue (Changer.SetPause), and removes it when it is empty (Changer.Retire). The counts
// of a queue's jobs are read by package store itself, because nodes need them too.
package queuestore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a store.Store.
type Store struct{ *store.Store }

// Of returns the Store of this package for a store.Store or a queue.Client.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
