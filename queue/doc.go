// Package queue enqueues background jobs in Redis, looks them up and manages them. This program enqueues a job:
//
//	package main
//
//	import (
//		"context"
//		"log"
//
//		"github.com/kelpiehq/kelpie/queue"
//	)
//
//	type Mail struct{ To string }
//
//	// A kind names a type of job and its input. Define it once, where producers and handlers can import it.
//	var SendMail = queue.Define[Mail]("send-mail", queue.JobOptions{Queue: "mail"})
//
//	func main() {
//		rdb, err := queue.Open("redis://localhost:6379")
//		if err != nil {
//			log.Fatal(err)
//		}
//		defer rdb.Close()
//		c, err := queue.New(rdb, queue.Options{})
//		if err != nil {
//			log.Fatal(err)
//		}
//		defer c.Close()
//
//		id, err := SendMail.Enqueue(context.Background(), c, Mail{To: "ann@example.com"})
//		if err != nil {
//			log.Fatal(err)
//		}
//		log.Println("stored the job", id)
//	}
//
// A process that runs the jobs is called a node; see package node. All clients and nodes with the same Redis and
// Options.Prefix share one namespace, which means that they see the same queues and jobs.
//
// # Enqueue
//
// The job is stored when Enqueue returns without an error. After ErrUnknown the job may or may not be stored. If
// you chose its id (JobOptions.ID), you can then safely call Enqueue again.
//
//   - To run a job later, set Delay or At in [JobOptions].
//   - To enqueue many jobs, call [Kind.EnqueueMany] or [Client.EnqueueAll].
//   - To deduplicate, debounce or throttle jobs that have the same key, set JobOptions.Unique.
//   - To enqueue a job on a cron schedule, call [Client.SetSchedule].
//   - To get the result that the handler passes to [Job.Result], set JobOptions.Await and call [Await].
//   - To keep the jobs of one tenant in order, or to share a queue fairly, set JobOptions.Group.
//   - To start jobs that depend on each other, use package queue/flow.
//   - To enqueue inside a transaction of your database, use package queue/outbox.
//
// # Run
//
// A node runs a handler for each kind:
//
//	node.Handle(n, SendMail, func(ctx context.Context, job *queue.Job[Mail]) error {
//		return send(ctx, job.In)
//	})
//
// If the handler returns an error, the attempt has failed, and the job is retried after its [Backoff]. When all
// of its MaxAttempts have failed, the job is dead: it has failed for good, and is kept so that you can retry it
// by hand. A handler can instead return [Snooze] to postpone the job, [RetryIn] or [RetryAfter] to choose the
// time of the retry, or [Discard] to give up at once.
//
// A job can run more than once, for example when a node loses its connection to Redis. Job.Fence is a fencing
// token: it is higher in each later attempt, so your database can reject the writes of an older attempt. With
// [Once] and [Job.Save], a retry can skip the steps that an earlier attempt has finished.
//
// # Look up
//
//	record, err := c.Job(ctx, "mail", id)          // or Find, in every queue
//	for record, err := range c.Jobs(ctx, "mail", queue.Dead) { ... }
//	info, err := c.Queue(ctx, "mail")              // how many jobs in each state
//	groups, err := c.DeadGroups(ctx, queue.Filter{}) // dead jobs, counted by cause
//
// Record.Errors lists the last errors of a job, newest first, so it shows why a dead job has failed. By default a
// completed job is deleted at once. Set JobOptions.Retention to keep it.
//
// # Retry and manage
//
//	c.Retry(ctx, "mail", []string{id})             // a dead job runs again
//	for progress, err := range c.RetryAll(ctx, "mail", queue.Filter{}) { ... } // all dead jobs
//	c.Cancel(ctx, "mail", id)
//	c.Pause(ctx, "mail")
//
// Bulk operations (RetryAll, CancelAll, RemoveAll, Purge) affect only jobs that existed when
// they started.
//
// # The life of a job
//
//	             ┌──────────── due ──────────────┐
//	enqueue ─▶ delayed                           ▼
//	   └─────────────────────────────────────▶ waiting ──▶ active ──▶ completed, dead or cancelled
//	               ▲                             ▲           │
//	               └── failed or snoozed ────────┼───────────┤
//	                                             └── the node stopped or crashed
//
// Redis's clock decides when a job is due. The clocks of your machines do not matter.
//
// # Promised
//
//   - No accepted job is lost, however many nodes crash, as long as Redis keeps its data. Delivery is
//     at least once.
//   - A replaced worker cannot overwrite the result. Once a job has gone to another worker, the first worker's
//     result is rejected.
//   - With the set-up on three machines (deploy/README.md), any one machine may fail. No enqueue or
//     other call that has succeeded is undone. Two failures at a time are not covered.
//
// docs/concepts.md lists each guarantee with its exceptions.
//
// # Not promised
//
//   - A handler may run more than once for a job, and two attempts may overlap.
//   - Jobs of different priorities or queues have no common order.
//   - There is no mutual exclusion between handlers.
//   - Without the set-up on three machines, jobs are only as durable as your Redis. After a crash or a
//     failover of Redis, the newest jobs may be missing, and finished jobs may be back.
package queue
