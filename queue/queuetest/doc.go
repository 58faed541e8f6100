// Package queuetest provides in-memory queues for testing code that enqueues or handles jobs. It needs no
// Redis and opens no port.
//
//	s := queuetest.New(t)
//	signUp(ctx, s.Client(), "ann")                            // the code under test
//	queuetest.RequireEnqueued(t, s, Welcome, queuetest.Input(Mail{To: "ann"}))
//	o := queuetest.Work(t, s, Welcome, sendMail)              // its handler fails
//	s.Advance(o.Delay)                                        // and is tried again
//	o = queuetest.Work(t, s, Welcome, sendMail)
//
// The package runs the same Lua scripts as production, so states, attempts, delays, priorities, custom ids,
// pauses and limits behave the same. The return value of a handler is interpreted by the same code as on a
// node. Pass the middleware of your nodes as Options.Middleware.
//
// Two options test whether a handler is idempotent. With [Twice] each job runs twice in a row, and with
// [Overlap] two attempts of a job run at the same time.
//
// # Nothing runs in the background
//
// No node is running, so a job runs only when the test calls [Work] or [Drain]. [Space.Advance] moves the
// clock forward, makes delayed jobs due, and deletes finished jobs whose retention has expired.
//
// # Schedules
//
// Set a schedule with Client().SetSchedule. Advance then enqueues a job for each tick (scheduled time) that
// the clock passes. [Space.Outage] moves the clock as if no node were running, to test the policy for missed
// ticks. If Options.Now moves the clock, ticks fire only at the next Work, Drain or Advance, and may count as
// missed by then.
//
// # Results and progress
//
// An [Outcome] contains the result, the progress and the log of an attempt. Client.Job shows the progress of a
// running handler at once. queue.Await returns only after Work or Drain has run the job, so code that enqueues
// a job and waits for it needs its own goroutine.
//
// # Groups
//
// [Group] and [Order] match jobs by these options. Groups take turns and obey their limits, rates, order and
// holds (pauses that a handler asks for) as in Redis. Outcome.Hold is the hold that a handler asked for. Work
// and Drain leave a throttled job waiting. Call Advance to let the time of a rate or a hold pass.
//
// # Flows
//
// Work, Drain, Advance and the Require functions first start the steps of flows that are ready. Work, Drain
// and Advance do so again before they return. So Drain runs a whole flow, unless a job is delayed.
// Outcome.Added lists the jobs that a handler added to its flow. flow.Wait needs its own goroutine.
//
// # The clock
//
// The clock is frozen at New, and only Advance and Outage move it. Set Options.Now to follow another clock.
// Inside testing/synctest, write
//
//	s := queuetest.New(t, queuetest.Options{Now: time.Now})
//
// and time.Sleep makes jobs due. An attempt times out by the Space's clock or by the clock of the process,
// whichever reaches the timeout first.
//
// # Differences from Redis
//
//   - The store persists nothing, and is never full, slow or unreachable.
//   - The store has no replicas, so an enqueue with JobOptions.WaitReplicas returns queue.ErrUnconfirmed.
//   - Work and Drain skip jobs that they have no handler for, up to the number that one
//     fetch can skip, and leave them waiting. A node may postpone such jobs for some seconds.
//   - Queues are served in alphabetical order, not by weight.
//   - Advance tells the new time only to clients from Client and NewClient. After an Advance of more than
//     5 minutes, the next command of any other client is rejected as too old (queue.ErrUnknown).
package queuetest
