// Package sender sends the commands of a client to Redis, so that each takes effect once even if it must be repeated.
//
// Take a program that enqueues a job into the queue mail. Client.Enqueue hands the Job to the sender of that queue,
// which calls enqueue.lua with the client's id and the sequence number 17. Redis stores the job, and notes the number
// and the outcome. Suppose that the connection breaks before the reply arrives. The sender cannot know whether the
// job is stored, so it sends the same call again. The script finds that it has seen 17, stores nothing, and returns
// the noted outcome. If Redis stays silent for too long, the caller gets jobdata.ErrUnknown.
//
// Redis notes only the last number of a client, so a sender has one call in flight at a time. Jobs that arrive
// meanwhile share the next call. Other changes, such as a cancel or an edit, take the same way as a Command.
//
// The package knows no type of package queue. Its callers validate a job, and convert its options into
// jobdata.Terms.
package sender
