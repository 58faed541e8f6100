// Package features has the model test in which features meet: strict groups, flows, unique jobs,
// the rows of an outbox, a full Redis and the actions of operators, among them edits and moves.
//
// A seed makes random moves on a real Redis and SQLite, under a clock that the test sets. Workers
// also run between the calls of an action or of a pass over a flow, and these can end at any call.
// The test reads the log of the queues and checks three rules:
//
//   - order: a job of a strict group starts only if each earlier one has completed or expired, or
//     a person has given it up. No job starts after the cancel or the compensation of its flow.
//   - stall: the overview names each queue and flow that stands still without an excuse. At the
//     end the operator mends all causes. Then all work must end, and no problem may stay.
//   - drop: each accepted input becomes a job, or is a duplicate, or stays in its table. A job
//     that leaves its queue arrives once.
//
// To search more seeds, or to see the moves of one:
//
//	go test ./test/features -run Rules -seeds 500
//	go test ./test/features -run Rules -seed 17 -v
package features
