// Package queuetest provides in-memory queues for testing code that enqueues or handles jobs.
// It needs no Redis and opens no port.
//
//	s := queuetest.New(t)
//	signUp(ctx, s.Client(), "ann")                            // the code under test
//	queuetest.RequireEnqueued(t, s, Welcome, queuetest.Input(Mail{To: "ann"}))
//	o := queuetest.Work(t, s, Welcome, sendMail)              // its handler fails
//	s.Advance(o.Delay)                                        // and is tried again
//	o = queuetest.Work(t, s, Welcome, sendMail)
//
// It runs the same Lua scripts as production, so states, attempts, delays, priorities, custom
// ids, pauses and limits behave the same. The return value of a handler is interpreted by the
// same code as on a node. Options.Middleware takes the middleware of your nodes. With the option
// Twice each job runs twice, which shows whether its handler is idempotent. With Overlap two
// attempts run at the same time.
//
// # Nothing runs in the background
//
// There is no node and no sweeper. Work and Drain run jobs. Advance moves the clock, moves due
// jobs to waiting, and deletes finished jobs whose retention has expired.
//
// # Schedules
//
// Set a schedule with Client().SetSchedule. Advance then starts the job of each tick on its way.
// Outage moves the clock as if no node ran, to test the policy for missed ticks. If Options.Now
// moves the clock, ticks fire at the next Work, Drain or Advance, and may be missed by then.
//
// # Results and progress
//
// An Outcome has the result, progress and log of its attempt. Client.Job shows the progress of
// a running handler at once. queue.Await returns after Work or Drain has run the job, so code that
// enqueues and waits needs its own goroutine.
//
// # Groups
//
// Group and Order match the options of a job, and Outcome.Hold is the hold that its handler asked
// for. Turns, limits, rates, order and holds apply as in Redis. Work and Drain leave a throttled
// job waiting, and Advance lets the time of a rate or a hold pass.
//
// # Flows
//
// Work, Drain, Advance and the Require functions first start the steps that are ready, and Work,
// Drain and Advance do so again before they return. So Drain runs a whole flow, unless a job is
// delayed. Outcome.Added has the jobs that a handler added. flow.Wait needs its own goroutine.
//
// # The clock
//
// The clock is frozen at New, and only Advance moves it. Set Options.Now to follow another
// clock. Inside testing/synctest, write
//
//	s := queuetest.New(t, queuetest.Options{Now: time.Now})
//
// and time.Sleep makes jobs due. An attempt times out by this clock or by that of the process,
// whichever comes first.
//
// # Differences from Redis
//
//   - The store persists nothing, and is never full, slow or unreachable.
//   - It has no replicas: an enqueue with JobOptions.WaitReplicas returns
//     queue.ErrUnconfirmed.
//   - Work and Drain skip jobs that they have no handler for, up to the number that one
//     fetch can skip, and leave them waiting. A node postpones them for some seconds.
//   - Queues are served in alphabetical order, not by weight.
//   - Advance updates only clients from Client and NewClient. After an Advance of more than
//     5 minutes, the next command of any other client is rejected as too old
//     (queue.ErrUnknown).
package queuetest
