// Package outbox implements the transactional outbox pattern: it enqueues jobs inside a transaction of the
// application's database, which can be PostgreSQL, MySQL, MariaDB or SQLite. The application inserts a row,
// and a [Relay] transfers the committed rows to Redis. So a job exists only if its transaction commits, and
// the application can enqueue while Redis is down.
//
//	box := outbox.Table{Dialect: outbox.Postgres}
//	ids, err := box.Enqueue(ctx, tx, requests...)
//
// The package imports no SQL driver. Its manual is docs/guides/outbox.md.
//
// # Bad rows and rows that wait
//
// A bad row cannot become a job, for example because its options are invalid. It stays in the table, with the
// reason in the column error. If the row belongs to a strict group (queue.OrderStrict), the later rows of that
// group wait behind it, so that they keep their order. A row also waits while its job ID is reserved, because
// a job with that ID was cancelled or removed in the last 10 minutes.
//
// # The steps of a relay
//
//  1. Read the first rows without an error, in the order of the column seq. The relay keeps no cursor,
//     because a transaction can commit late, with a low seq. The same statement returns the bad rows that
//     block a strict group, and the later rows of such a group are left out.
//  2. Enqueue the rows. In the same atomic step Redis stores a receipt for each row, for 30 days, to
//     deduplicate it. Redis skips a row that already has a receipt, and rejects rows that were read more than
//     5 minutes ago. A row gets no receipt if its queue is full or its ID is reserved, and then no later row
//     of its strict group gets a receipt either.
//  3. Delete the rows that have a receipt, by seq and uuid. The seq alone is not enough, because it can be
//     used again in SQLite or after a failover.
//  4. Shorten the life of their receipts to 10 minutes.
//
// A relay can crash or pause after any step. The rows are then read again, and their receipts prevent a second
// job. So relays need no transaction, lock or election, and a paused relay does not block the others.
//
// Bad rows and the rows that wait stay in the table, whose only index is on seq. The unexported type reader
// limits the load that reading past these rows puts on the database.
//
// A relay polls the table. PostgreSQL's NOTIFY would serialize the commits of the application, and LISTEN does
// not work through a connection pooler.
package outbox
