package outboxtest

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/outboxcmd"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// warns checks the warnings of Status and of a new relay, which relays all rows. "" means none.
func (f *fixture) warns(db *sql.DB, text string) {
	f.Helper()
	f.ok(f.table.Check(f.ctx, db))
	f.relay = f.newRelay(db, f.client)
	f.flush()
	warnings := strings.Join(must(f.table.Status(f.ctx, db)).Warnings, "; ")
	f.equal("the warning of the relay", f.relay.Info().Warning, warnings)
	if !strings.Contains(warnings, text) || text == "" && warnings != "" {
		f.Fatalf("got the warnings %q, want %q", warnings, text)
	}
}

func rowSecurityIsRefusedOrReported(f *fixture) {
	if f.table.Dialect != outbox.Postgres {
		return
	}
	db := f.newUser()
	f.exec("GRANT SELECT, UPDATE, DELETE ON {table} TO {table}")
	f.exec("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
	f.commit(job(""))
	refused := func(right string) {
		f.Helper()
		says := "row-level security of table " + f.table.Name + " allows no " + right
		f.fails(f.table.Check(f.ctx, db), says)
		_, err := f.table.Status(f.ctx, db)
		f.fails(err, says)
		f.fails(outboxcmd.Outbox{Database: &databases.Database{}, Table: f.table}.Explain(err), ": "+says)
		f.relay = f.newRelay(db, f.client)
		f.fails(f.try(), "BYPASSRLS")
		f.want(1, 0)
	}
	refused("SELECT")
	f.exec("CREATE POLICY others ON {table} TO admin USING (true)")
	refused("SELECT")
	f.exec("CREATE POLICY reads ON {table} FOR SELECT USING (true)")
	refused("DELETE")

	f.exec("CREATE POLICY some_rows ON {table} USING (kind <> 'secret')")
	f.warns(db, "can hide rows from DELETE")
	f.want(0, 1)
	f.exec("CREATE POLICY all_rows ON {table} USING (current_user = '{table}')")
	f.warns(db, "")
	f.exec("ALTER POLICY all_rows ON {table} TO {table} USING (true)")
	f.warns(db, "")
	f.useAllStatements()
	f.exec("CREATE POLICY fewer_rows ON {table} AS RESTRICTIVE USING (kind <> 'secret')")
	f.warns(db, "can hide rows from SELECT")
	f.warns(f.db, "") // the owner
	f.exec("ALTER USER {table} BYPASSRLS")
	f.warns(db, "")
}

func textArrivesAsUTF8(f *fixture) {
	const name = "Müller"
	relayed := func(name string) {
		f.Helper()
		id := f.commit(job(name, queue.JobOptions{Unique: name}))[0]
		f.warns(f.db, "")
		f.equal("payload", string(f.record(id).Payload), name)
	}
	switch f.server.name {
	case "postgres":
		admin, url := f.db, f.url
		for _, encoding := range []string{"LATIN1", "SQL_ASCII"} {
			database := f.table.Name + strings.ToLower(encoding)
			must(admin.Exec("CREATE DATABASE " + database + " ENCODING '" + encoding + "' TEMPLATE template0"))
			f.url = strings.Replace(url, "/postgres?", "/"+database+"?", 1)
			f.db = f.open(f.url).DB
			f.exec(must(f.table.Schema()))
			relayed(name + encoding)
			f.insert(`{"\ud83d\udc11":1}`) // its error has a character that LATIN1 lacks
			f.failsWith(queue.ErrBadInput)
			if encoding == "LATIN1" {
				f.fails(f.table.Check(f.ctx, f.open(f.url+"&client_encoding=LATIN1").DB), "client_encoding=UTF8")
			}
		}
		f.exec(`INSERT INTO {table} (kind, payload, options) VALUES ('ping', E'\xff', '{"id":"bytes"}')`)
		f.flush()
		f.equal("payload", string(f.record("bytes").Payload), "\xff")
	case "mysql", "mariadb":
		db := f.newUser() // init_connect leaves out administrators
		f.exec("GRANT ALL ON {table} TO {table}")
		f.exec("SET GLOBAL init_connect = 'SET NAMES latin1'")
		defer f.exec("SET GLOBAL init_connect = ''")
		id := f.commit(job(name + "🐑"))[0]
		f.warns(db, "")
		f.equal("payload", string(f.record(id).Payload), name+"🐑")
		f.fails(f.table.Check(f.ctx, f.open(f.url+"?charset=latin1").DB), "charset=utf8mb4")
	default:
		relayed(name)
	}
}

// The first transaction has read a row that a second one changes. If a serializable relay then read
// past its insert, it would be the pivot of the three.
func aRelayAbortsNoSerializableTransaction(f *fixture) {
	if f.table.Dialect != outbox.Postgres {
		return
	}
	db := f.newUser()
	f.exec("GRANT SELECT, UPDATE, DELETE ON {table} TO {table}")
	f.exec("ALTER USER {table} SET default_transaction_isolation = 'serializable'")
	f.exec("CREATE TABLE {table}_stock AS SELECT 1 AS n")
	f.relay = f.newRelay(db, f.client)
	begin := func(statement string) *sql.Tx {
		tx := must(f.db.BeginTx(f.ctx, &sql.TxOptions{Isolation: sql.LevelSerializable}))
		must(tx.Exec(f.sql(statement)))
		return tx
	}
	first := begin("SELECT n FROM {table}_stock")
	f.ok(begin("UPDATE {table}_stock SET n = 2").Commit())
	must(f.table.Enqueue(f.ctx, first, job("")))
	f.flush()
	f.ok(first.Commit())
	f.flush()
	f.want(0, 1)
	f.useAllStatements()
}

func foreignParametersAreTakenOrNamed(f *fixture) {
	connect := func(url string) error { return outboxcmd.Outbox{Database: f.open(url)}.Connect(f.ctx) }
	_, rest, _ := strings.Cut(f.url, "://")
	switch f.table.Dialect {
	case outbox.Postgres:
		f.ok(connect("postgresql+psycopg2://" + rest + "&keepalives=1&keepalives_idle=30&gssencmode=disable&fallback_application_name=shop" +
			"&sslcompression=0&ssl_min_protocol_version=TLSv1.3&schema=public&pgbouncer=true"))
		for _, parameter := range []string{"hostaddr=127.0.0.1", "sslcrl=list.pem", "gssencmode=require", "schema=shop"} {
			name, _, _ := strings.Cut(parameter, "=")
			f.equal("the unknown parameter", databases.UnknownParameter(f.open(f.url+"&"+parameter).DB.PingContext(f.ctx)), name)
			f.fails(connect(f.url+"&"+parameter), name)
		}
	case outbox.MySQL:
		f.ok(connect("mysql+pymysql://" + rest + "?charset=utf8mb4"))
		f.ok(connect("mysql2://" + rest + "?ssl-mode=PREFERRED"))
		if connect(f.url+"?ssl-mode=VERIFY_IDENTITY") == nil {
			f.Error("a server without a trusted certificate passes VERIFY_IDENTITY")
		}
	default:
		for _, url := range []string{"mysql://db/shop?ssl-mode=on", "mysql://db/shop?ssl-mode=REQUIRED&tls=false", "mysql://db/shop?charset=a,b"} {
			_, err := databases.Open(url)
			f.fails(err, "the parameter")
		}
		f.fails(errors.New(must(f.table.Schema())), "BEGIN IMMEDIATE")
	}
}

func aRelayWithoutANodeReportsToTheOverview(f *fixture) {
	f.insert(`{"timeout":30}`)
	f.failsWith(queue.ErrBadInput)
	f.background(f.relay.Run)
	redistest.Eventually(f, "the relay has stored its report", func() bool { return len(must(nodestore.Of(f.client).OutboxReports(f.ctx))) == 1 })
	s, err := overview.Read(f.ctx, f.client, time.Minute)
	f.ok(err)
	f.fails(fmt.Errorf("%+v", s.Problems), "Outbox "+f.table.Name+" has 1 bad row.")
}

func atAndExpiresMakeADeadline(f *fixture) {
	s, work := f.inMemory()
	now := must(store.Of(f.client).Now(f.ctx))
	f.commit(must(count.Request(1, queue.JobOptions{At: now, Expires: 5 * time.Minute})), must(count.Request(2, queue.JobOptions{Expires: 5 * time.Minute})))
	s.Advance(3 * time.Hour)
	f.flush()
	f.equal("jobs", work(), []int{2})
}
