// Package nodestore reads from Redis what the nodes say about themselves, and tells nodes to drain.
//
// With each heartbeat, a node stores a NodeInfo if anything in it has changed: its queues and kinds, how many jobs it
// runs, and which kinds fail on it. "kelpie nodes" lists these descriptions. Other code asks Served whether any node
// can run a job, for example to warn that nobody has a handler for the kind mail.send.
//
// Nodes of two releases read each other's descriptions during a rolling restart, so a JSON name in NodeInfo never
// changes. Users get a part of each description from queue.Client.Nodes.
package nodestore

import "github.com/kelpiehq/kelpie/internal/store"

// Store adds the calls of this package to a store.Store.
type Store struct{ *store.Store }

// Of returns the Store of this package for a store.Store or a queue.Client.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }
