// Package jobdata says what a job is. It does no I/O, and imports only the standard library and internal/basics.
//
// Take a job that sends a mail. It has the kind mail.send and five attempts, and may run for 10 seconds. Redis
// stores it as a body, which is one line of header and then the payload:
//
//	1 mail.send 5 5 1700000000000 t10000
//	{"to":"ada@example.com"}
//
// ParseBody turns that line into a Header. The job is in the State Waiting until a node claims it. Suppose that the
// first attempt fails. The Outcome of the attempt is then OutcomeRetry, the job's AttemptHistory gets a Failure, and
// its Backoff says how long the job is Delayed. If the second attempt reports its Progress or saves a value to resume
// from (see Saved), the stored forms of these are defined here too.
//
// So this package contains the values that describe a job, their limits, their stored text, and the errors that
// callers test for. Package store sends these values to Redis, and package jobrun changes them during an attempt.
// Users see some of the types under an alias in package queue. Each exported method of such a type is public, so what
// only Kelpie needs is a function, such as FillBackoff.
package jobdata
