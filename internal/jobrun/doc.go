// Package jobrun says what happens in one attempt of a job.
//
// Take a job that sends a mail, on a node that has a free worker:
//
//  1. The node calls Session.Fetch. Redis moves the job from waiting to active, and the reply contains a Claim. The
//     claim's token proves that this attempt owns the job.
//  2. Claim.Run calls the Handler, which sees the job as an Info. Through the Info, the handler can report progress,
//     write output, save values (Info.Save and Once) and wait for a signal.
//  3. The handler returns an error, because the mail server is down. Claim.Settle turns the error into a Result: the
//     job has attempts left, so it will run again in one second.
//  4. The node sends the Result with its next Session.Fetch, which also claims the next jobs.
//
// A handler chooses another outcome by returning a special error, such as Snooze or Discard. An attempt of a pull
// worker has no handler on the node, so the node builds its Result from what the worker reports: see pull.go.
//
// This package does not decide when to fetch or how many jobs run at a time: node/internal/session does. Package
// jobdata defines the values that an attempt changes, and package store has the connection and the scripts.
//
// Users see Info under an alias in package queue, so each exported method of Info is public.
package jobrun
