package outboxtest

import (
	"database/sql"
	"os"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// useAllStatements makes the relay enqueue, delete and mark a row.
func (f *fixture) useAllStatements() {
	f.Helper()
	before := f.stored()
	s := must(f.table.Insert(job("good"), job("bad")))
	s.Args[6] = "no kind"
	f.exec(s.SQL, s.Args...)
	f.fails(f.try(), "no kind")
	f.want(0, before+1)
	f.equal("errors", len(f.status().Errors), 1)
}

func tableNamesAreQuoted(f *fixture) {
	schema := "main"
	if f.table.Dialect != outbox.SQLite {
		schema = "group"
		f.exec("CREATE SCHEMA " + map[outbox.Dialect]string{outbox.Postgres: `"group"`, outbox.MySQL: "`group`"}[f.table.Dialect])
	}
	for _, name := range []string{"", "order", "o", schema + ".Select", strings.Repeat("n", 63)} {
		f.table.Name = name
		f.fails(f.table.Check(f.ctx, f.db), "kelpie outbox schema")
		for range 2 {
			f.exec(must(f.table.Schema()))
		}
		f.use(f.client)
		f.useAllStatements()
	}
}

// newUser makes a user with the name of the table, and returns its connections.
func (f *fixture) newUser() *sql.DB {
	f.exec(map[outbox.Dialect]string{outbox.Postgres: "CREATE USER {table} PASSWORD '", outbox.MySQL: "CREATE USER {table} IDENTIFIED BY '"}[f.table.Dialect] + f.server.Password + "'")
	return f.open(f.server.addressAs(f.table.Name)).DB
}

func aRelayNeedsThreeRights(f *fixture) {
	if f.table.Dialect == outbox.SQLite { // its only right is that to write
		db := must(sql.Open("sqlite", "file:"+strings.TrimPrefix(f.url, "sqlite://")+"?mode=ro"))
		defer db.Close()
		f.fails(f.table.Check(f.ctx, db), "update table")
		must(f.table.Status(f.ctx, db))
		return
	}
	db := f.newUser()
	f.relay = f.newRelay(db, f.client)
	f.exec("GRANT INSERT ON {table} TO {table}")
	must(f.table.Enqueue(f.ctx, db, job("an application needs only INSERT")))
	for _, missing := range [][2]string{{"SELECT", "read table"}, {"UPDATE", "update table"}, {"DELETE", "delete from table"}} {
		f.fails(f.table.Check(f.ctx, db), missing[1])
		f.fails(f.try(), missing[1])
		f.want(1, 0)
		f.exec("GRANT " + missing[0] + " ON {table} TO {table}")
		must(f.table.Status(f.ctx, db))
	}
	f.exec("REVOKE INSERT ON {table} FROM {table}")
	f.flush()
	f.useAllStatements()
}

func unsafeConnectionsAndTablesAreRefused(f *fixture) {
	f.commit(job(""))
	refused := func(db *sql.DB, says string) {
		f.Helper()
		f.fails(f.table.Check(f.ctx, db), says)
		f.relay = f.newRelay(db, f.client)
		f.fails(f.try(), says)
		f.fails(f.try(), says)
		f.equal("jobs", f.stored(), 0)
	}
	refusedAfter := func(setting, says string) {
		f.Helper()
		db := f.open(f.url).DB
		defer db.Close() // ends its transaction
		db.SetMaxOpenConns(1)
		db.SetConnMaxLifetime(0)
		must(db.Exec(setting))
		refused(db, says)
	}
	switch f.table.Dialect {
	case outbox.SQLite:
		refusedAfter("PRAGMA read_uncommitted = 1", "uncommitted")
	case outbox.MySQL:
		refusedAfter("SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED", "uncommitted")
		refusedAfter("SET autocommit = 0", "autocommit")
		refusedAfter("SET SESSION TRANSACTION READ ONLY", "update table")
		f.exec("ALTER TABLE {table} ENGINE = MyISAM")
		refused(f.db, "MyISAM")
	case outbox.Postgres:
		db := f.newUser()
		f.exec("GRANT ALL ON {table} TO {table}")
		f.exec("ALTER USER {table} SET default_transaction_read_only = on") // as on a replica
		refused(db, "read-only")
	}
	f.exec("ALTER TABLE {table} DROP COLUMN options")
	refused(f.db, "options")
}

func theReleasedRedisUsersCanRelay(f *fixture) {
	for line := range strings.Lines(string(must(os.ReadFile("testdata/users-1.3.acl")))) {
		server, words := redistest.Dedicated(f), strings.Fields(line)
		admin := server.Client(f)
		set := func(rules ...string) { f.ok(admin.ACLSetUser(f.ctx, words[1], rules...).Err()) }
		set(append(words[2:], "on", ">secret")...)
		f.client = f.connect(server.URL(), queue.Options{})
		f.relay = f.newRelay(f.db, f.connect("redis://"+words[1]+":secret@"+server.Addr(), queue.Options{}))
		ids := f.commit(job(""), job("", queue.JobOptions{Unique: "key", Group: "g"}), job("", queue.JobOptions{ID: "chosen", Delay: 1e9}))
		if words[1] == "enqueue" {
			f.fails(f.try(), "permission")
			f.want(3, 0)
			set("~kelpie:{*}:relayed", "+zrangebyscore")
		}
		f.flush()
		f.want(0, 3)
		if left := int64(admin.ZScore(f.ctx, f.key("relayed"), ids[0]).Val()) - admin.Time(f.ctx).Val().UnixMilli(); left <= 0 || left > 600_000 {
			f.Errorf("the user %s leaves a receipt for %d ms, want 10 minutes", words[1], left)
		}
	}
}
