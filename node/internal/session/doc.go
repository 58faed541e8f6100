// Package session claims and runs the jobs of a node. A Session lasts from its first heartbeat until
// the node drains, or until other nodes mark it dead. A Runner then begins the next one.
//
// The node gives it an Env with its settings and the other parts of node/internal. Those parts
// decide: slots how many jobs to ask for, pacing when, and breaker which kinds to leave to others.
// "go doc ./node" has the behaviour that users see.
//
// # Loops
//
// A session runs these loops:
//
//	fetcher.go      one for each queue: sends results and claims jobs, in one request
//	workers.go      start on demand, and run one handler after another
//	puller.go       one for each queue that pull workers ask for
//	leasewatch.go   the open leases of this node, and when each is watched
//	durable.go      watches the durable leases that this node has taken over
//	watcher.go      waits for wake tokens and looks for backlogs, where no long poll does
//	heartbeat.go    sends heartbeats. On a Redis Cluster, markMasters keeps the markers of package dataloss
//	monitor.go      checks the lease, timeouts, and handlers that ignore their context
//	reconcile.go    compares the claims in Redis with the jobs that run
//	precautions.go  counts the nodes with which this one takes turns
//	report.go       sends the progress and log lines of handlers
//	limits.go       keeps the declared limits in force
//	unserved.go     ends the delay of jobs that had no handler
//	failover.go     logs a new master of Redis
//
// It also runs the sweeper, the breakers, and the loop of package metrics that stores the history.
// drain.go ends them all, and handback.go returns the jobs that are left.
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
// Where Redis is far and handlers are short, a request also claims jobs that wait for a slot (ahead.go).
//
// # Pull workers
//
// Runner.Leases answers their calls. A poll waits at the puller of its queue, whose fetcher claims
// for it (leases.go, puller.go). Heartbeats and results go straight to Redis, so any node takes them
// (settlements.go). A durable lease outlives its session (durable.go).
//
// # Who may use what
//
// The fetcher, the executor and the watcher have what they use as fields. Of their session they only
// call methods. test/structure checks that.
package session
