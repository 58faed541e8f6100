// Package session claims and runs the jobs of a node.
//
// A session is one registration of the node in Redis, and owns the jobs that the node claims. A [Session] lasts
// from its first heartbeat until the node stops, or until other nodes declare it dead. If the node was in fact
// alive, its [Runner] then begins a new session.
//
// The node gives a session an [Env] with its settings and the other parts of node/internal. Those parts make the
// decisions: package slots decides how many jobs to ask for, package pacing when to ask, and package breaker which
// kinds to leave to other nodes. "go doc ./node" describes the behaviour that users see.
//
// # Loops
//
// A session runs these loops:
//
//	fetcher.go      one for each queue: sends results and claims jobs, in one request
//	workers.go      start on demand, and run one handler after another
//	puller.go       one for each queue that pull workers ask for
//	leasewatch.go   watches a pull worker's lease once it is older than a second
//	durable.go      watches the durable leases that this node has taken over
//	watcher.go      waits for wake tokens and looks for backlogs, where no long poll does
//	heartbeat.go    sends heartbeats. On a Redis Cluster, markMasters keeps the markers of package dataloss
//	monitor.go      checks the lease, timeouts, and handlers that ignore their context
//	reconcile.go    compares the claims in Redis with the jobs that run
//	precautions.go  counts the nodes with which this node takes turns at routine checks
//	report.go       sends the progress and log lines of handlers
//	limits.go       keeps the declared limits in force
//	unserved.go     ends the delay of jobs that had no handler
//	failover.go     logs a new master of Redis
//
// It also runs the sweeper, the breakers, and the loop of package metrics that stores the history. When the node
// stops, drain.go lets the handlers finish, handback.go returns the jobs that are left, and session.go ends the
// loops.
//
// # How a job runs
//
//  1. fetcher.run waits until its pacing.Schedule says that a request is due.
//  2. fetcher.buildRequest (request.go) takes the results of finished jobs, and reserves free slots.
//  3. One round trip to Redis reports those results and claims new jobs.
//  4. fetcher.applyReply (replies.go) hands each claimed job to executor.start, which gives it to a worker.
//  5. executor.finish frees the slot and queues the result for the next request (step 2).
//  6. fetcher.recordResults counts and logs whether Redis accepted the result.
//
// If Redis is far away and handlers are short, a request also prefetches jobs, which then wait for a slot
// (ahead.go).
//
// # Pull workers
//
// A pull worker gets jobs from the node over HTTP, and [Runner.Leases] answers its calls. The worker's poll waits
// at the puller of its queue, and the queue's fetcher claims jobs for it (leases.go, puller.go). The worker's
// heartbeats and results go straight to Redis, so any node can accept them (settlements.go). A durable lease
// outlives the session that has claimed its job (durable.go).
//
// # Who may use what
//
// The fetcher, the executor and the watcher have everything that they use in their own fields. They may call
// methods of their session, but must not access its fields. test/structure checks that.
package session
