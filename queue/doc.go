// Package queue enqueues jobs in Redis, finds them and manages them. Nodes run them; see
// package node. All clients and nodes with the same Redis and Options.Prefix share one
// namespace: the same queues and jobs.
//
// # Enqueue
//
// A kind names a type of job and its input. Define it once, where producers and handlers
// can import it:
//
//	var SendMail = queue.Define[Mail]("send-mail", queue.JobOptions{Queue: "mail"})
//
//	rdb, err := queue.Connect("redis://localhost:6379")
//	c, err := queue.New(rdb, queue.Options{})
//	id, err := SendMail.Enqueue(ctx, c, Mail{To: "ann"})
//
// The job is stored when Enqueue returns without an error. After ErrUnknown it may be
// stored. If you chose its id (JobOptions.ID), you can safely call Enqueue again.
// JobOptions.Delay runs a job later. EnqueueMany and EnqueueAll enqueue many jobs.
// JobOptions.Unique refuses, debounces or throttles jobs with the same key. Client.SetSchedule
// enqueues a job by a cron expression. With JobOptions.Await, Await waits for the result that
// the handler gives to Job.Result.
//
// # Run
//
// A node runs a handler for each kind:
//
//	handler := SendMail.Handler(func(ctx context.Context, job *queue.Job[Mail]) error {
//		return send(ctx, job.In)
//	})
//
// An error fails the attempt, and the job runs again after its Backoff until MaxAttempts
// are spent; then it is dead. A handler returns Snooze, RetryIn, RetryAfter or Discard to
// choose something else. A job can run more than once, for example when a node loses its
// connection to Redis. Job.Fence is a fencing token: it is higher in each later attempt, so
// your database can refuse writes of an older attempt.
//
// # Look up
//
//	record, err := c.Job(ctx, "mail", id)          // or Find, in every queue
//	for record, err := range c.Jobs(ctx, "mail", queue.Dead) { ... }
//	info, err := c.Queue(ctx, "mail")              // how many jobs in each state
//	groups, err := c.DeadGroups(ctx, queue.Filter{}) // dead jobs, counted by cause
//
// Record.Errors has the last errors of a job, the newest first: they say why it died. A
// completed job is deleted at once, unless JobOptions.Retention keeps it.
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
//	                                             └── the node stopped or died
//
// Redis's clock decides when a job is due. The clocks of your machines do not matter.
//
// # Promised
//
//   - No accepted job is lost, however many nodes die, as long as Redis keeps its data. Delivery is
//     at least once.
//   - Only one result counts. Once a job has gone to another worker, the first worker's result is refused.
//   - With the set-up on three machines (deploy/README.md), any one machine may fail. No enqueue or
//     other call that has succeeded is undone. Two failures at a time are not covered.
//
// docs/concepts.md lists each guarantee with its exceptions.
//
// # Not promised
//
//   - A handler may run more than once for a job, and two attempts may overlap.
//   - Jobs of different priorities or queues have no common order.
//   - Handlers do not exclude each other.
//   - Without the set-up on three machines, jobs are only as durable as your Redis. After a crash or a
//     failover of Redis, the newest jobs may be missing, and finished jobs may be back.
package queue
