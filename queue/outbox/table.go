package outbox

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue"
)

// The outbox table lives in the application's own database, and the user creates it, for example in a migration.
// The application that inserts rows and the relay that reads them both describe it with a Table. The table's
// columns are defined here for each supported database, together with the few pieces of SQL that differ between the
// databases.

// Dialect selects the SQL dialect of the database that contains the outbox.
type Dialect string

// The supported databases. Use MySQL for MariaDB too.
const (
	Postgres Dialect = "postgres"
	MySQL    Dialect = "mysql" // also MariaDB
	SQLite   Dialect = "sqlite"
)

// DefaultTable is the default of Table.Name.
const DefaultTable = "kelpie_outbox"

// Table describes an outbox table in a database. Only Dialect is required. A Table holds no connection and no
// state, so goroutines can share it. [Table.Schema] returns the SQL that creates the table.
type Table struct {
	// Dialect is the type of the database. It is required.
	Dialect Dialect

	// Name is the name of the table, with or without a schema: "outbox" or "shop.outbox". The default is
	// DefaultTable.
	Name string

	// MaxPayload is the size in bytes of the largest payload that Enqueue and Insert accept. The relay's
	// client must allow at least this size. The default is 1 MiB.
	MaxPayload int

	hooks *[]queue.EnqueueHook // a pointer keeps the Table comparable
}

// OnEnqueue returns a copy of the table with one more hook. The hook can set the metadata of each job that is
// inserted through the copy. It receives the context that was passed to Enqueue or InsertContext.
func (t Table) OnEnqueue(hook queue.EnqueueHook) Table {
	if hook != nil {
		t.hooks = new(append(slices.Clip(t.allHooks()), hook))
	}
	return t
}

func (t Table) allHooks() []queue.EnqueueHook {
	if t.hooks == nil {
		return nil
	}
	return *t.hooks
}

// dialect contains the pieces of SQL that differ between the databases.
type dialect struct {
	quote   string
	columns string // the part of CREATE TABLE after the table's name
	ageMS   string // the expression for the age of a row in milliseconds
	delete  string // begins a DELETE; %s is the table
}

// dialects has an entry for each supported database. The column payload is text, because a JSON column would change
// the payload's bytes.
var dialects = map[Dialect]*dialect{
	Postgres: {
		quote: `"`,
		columns: `(
  seq        bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  uuid       uuid NOT NULL DEFAULT gen_random_uuid(),
  kind       text NOT NULL,
  queue      text NOT NULL DEFAULT 'default',
  payload    text,
  options    text,
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  error      text
)`,
		ageMS:  "CAST(extract(epoch FROM clock_timestamp() - created_at) * 1000 AS double precision)",
		delete: "DELETE FROM %s",
	},
	MySQL: {
		quote: "`",
		columns: `(
  seq        bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,
  uuid       varchar(100) NOT NULL DEFAULT (uuid()),
  kind       varchar(255) NOT NULL,
  queue      varchar(255) NOT NULL DEFAULT 'default',
  payload    longtext,
  options    longtext,
  created_at datetime(3) NOT NULL DEFAULT (utc_timestamp(3)),
  error      text
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin`,
		ageMS: "timestampdiff(MICROSECOND, created_at, utc_timestamp(3)) / 1000",
		// Force the index, because a table scan would wait for uncommitted inserts.
		delete: "DELETE o FROM %s o FORCE INDEX (PRIMARY)",
	},
	SQLite: {
		quote: `"`,
		columns: `(
  /* A relay writes here too. Begin your transactions with BEGIN IMMEDIATE, and use
     WAL mode and a busy timeout. Otherwise they can fail with "database is locked". */
  seq        INTEGER PRIMARY KEY,
  uuid       TEXT NOT NULL DEFAULT (lower(hex(randomblob(16)))),
  kind       TEXT NOT NULL,
  queue      TEXT NOT NULL DEFAULT 'default',
  payload    TEXT,
  options    TEXT,
  created_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
  error      TEXT
)`,
		ageMS:  "(julianday('now') - julianday(created_at)) * 86400000",
		delete: "DELETE FROM %s",
	},
}

var tableName = regexp.MustCompile(`^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$`)

// table is a Table that resolve has validated, with its dialect and its name quoted for SQL.
type table struct {
	Table
	*dialect
	quoted string
}

func (t Table) resolve() (table, error) {
	d, name := dialects[t.Dialect], cmp.Or(t.Name, DefaultTable)
	switch {
	case d == nil:
		return table{}, fmt.Errorf("dialect %q: must be postgres, mysql or sqlite%w", jobdata.Shorten(string(t.Dialect), 20), jobdata.BadInput)
	case !tableName.MatchString(name):
		return table{}, fmt.Errorf("table %q: must be NAME or SCHEMA.NAME, each 1 to 63 of A-Z a-z 0-9 _ without a digit first%w",
			jobdata.Shorten(name, 130), jobdata.BadInput)
	case t.MaxPayload < 0:
		return table{}, fmt.Errorf("max payload %d: must not be negative%w", t.MaxPayload, jobdata.BadInput)
	}
	t.Name = name
	return table{t, d, d.quote + strings.ReplaceAll(name, ".", d.quote+"."+d.quote) + d.quote}, nil
}

// Schema returns the statement that creates the table. Kelpie never runs it itself.
func (t Table) Schema() (string, error) {
	v, err := t.resolve()
	if err != nil {
		return "", err
	}
	return "CREATE TABLE IF NOT EXISTS " + v.quoted + " " + v.columns + ";\n", nil
}

// query collects the arguments of a statement.
type query struct {
	numbered bool
	args     []any
}

func (t table) query() *query { return &query{numbered: t.Dialect == Postgres} }

// add adds arguments, and returns their placeholders with commas between them.
func (q *query) add(values ...any) string {
	marks := make([]string, len(values))
	for i, v := range values {
		q.args, marks[i] = append(q.args, v), "?"
		if q.numbered {
			marks[i] = "$" + strconv.Itoa(len(q.args))
		}
	}
	return strings.Join(marks, ", ")
}
