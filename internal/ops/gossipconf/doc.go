// Package gossipconf turns the gossip settings that a user has written into addresses and keys. Gossip is the
// protocol by which nodes check each other directly, without Redis.
//
// For example, "kelpie doctor" tests whether this machine could gossip with the running nodes. It must choose the
// same address and the same keys as a node with these settings would, so both the node and the commands use this
// package.
package gossipconf
