// Package outbox enqueues jobs inside a transaction of the application's database: PostgreSQL,
// MySQL, MariaDB or SQLite. The application inserts a row, and a Relay moves committed rows to
// Redis. So a job exists only if its transaction commits, and Redis may be away meanwhile.
//
//	box := outbox.Table{Dialect: outbox.Postgres}
//	ids, err := box.Enqueue(ctx, tx, requests...)
//
// The package imports no SQL driver. docs/guides/outbox.md is its manual.
//
// # The steps of a relay
//
//  1. Read the first rows without an error, in the order of seq. There is no cursor: a
//     transaction can commit late, with a low seq. The same statement returns the bad rows that
//     block a strict group, and the later rows of such a group are left out.
//  2. Enqueue them. In the same step Redis stores a receipt for each row, for 30 days. It skips a
//     row that has one, and refuses rows that were read more than 5 minutes ago. A row gets
//     no receipt if its queue is full or its id is reserved, and then no later row of its strict
//     group gets one.
//  3. Delete the rows that have a receipt, by seq and uuid. A seq alone can be used again, in
//     SQLite or after a failover.
//  4. Let their receipts expire in 10 minutes.
//
// A relay can die or pause after any step: the rows are read again, and their receipts stop a
// second job. So relays need no transaction, lock or election, and a paused one blocks nobody.
//
// Bad and held rows stay in the table, which has no index but seq. The type reader keeps them from
// loading the database.
//
// A relay polls. NOTIFY of PostgreSQL would serialize the commits of the application, and LISTEN
// does not work through a connection pooler.
package outbox
