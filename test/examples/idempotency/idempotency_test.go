// Package idempotency runs the handlers and the SQL of docs/guides/idempotency.md.
package idempotency

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
	"github.com/kelpiehq/kelpie/internal/testkit/testdb"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

const page = "docs/guides/idempotency.md"

type Payment struct {
	ID             string
	Account, Cents int
}

type Bank struct {
	db        *sql.DB
	afterLook func()
}

// Wrong: two attempts can both find nothing.
func (b Bank) LookThenCredit(ctx context.Context, j *queue.Job[Payment]) error {
	if done, err := b.isCredited(ctx, j.In.ID); err != nil || done {
		return err
	}
	return b.creditAndRecord(ctx, j.In)
}

func (b Bank) isCredited(ctx context.Context, id string) (done bool, err error) {
	defer b.afterLook()
	err = b.db.QueryRowContext(ctx, "SELECT count(*) > 0 FROM credits WHERE id = $1", id).Scan(&done)
	return done, err
}

func (b Bank) creditAndRecord(ctx context.Context, p Payment) error {
	_, err := b.db.ExecContext(ctx, "INSERT INTO credits VALUES ($1, $2)", p.ID, p.Cents)
	return err
}

func (b Bank) Credit(ctx context.Context, j *queue.Job[Payment]) error {
	tx, err := b.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	result, err := tx.ExecContext(ctx, "INSERT INTO payments VALUES ($1) ON CONFLICT DO NOTHING", j.In.ID)
	if err != nil {
		return err
	}
	if rows, err := result.RowsAffected(); err != nil || rows == 0 {
		return err // without a row, an earlier run has done the work
	}
	_, err = tx.ExecContext(ctx, "UPDATE accounts SET cents = cents + $1 WHERE id = $2", j.In.Cents, j.In.Account)
	if err != nil {
		return err
	}
	return tx.Commit()
}

func TestEachLanguageHasTheSameStatements(t *testing.T) {
	t.Parallel()
	source := manual.Read(t, "test/examples/idempotency/idempotency_test.go").Text
	p := manual.Read(t, page)
	blocks := p.Blocks("go")
	wrong, handler := blocks[0].Code, blocks[1].Code
	if !strings.Contains(source, handler) || !strings.Contains(source, wrong) {
		t.Fatalf("a Go handler of %s is not the one of this test", page)
	}
	for i, statement := range strings.Split(handler, `"`) {
		if i%2 == 1 && strings.Count(p.Text, statement) != 3 {
			t.Errorf("Python or TypeScript lacks %q", statement)
		}
	}
}

func TestOnSQLite(t *testing.T) {
	t.Parallel()
	checkPage(t, testkit.Must(sql.Open("sqlite", filepath.Join(t.TempDir(), "bank.db")+"?_pragma=busy_timeout(60000)")))
}

func TestOnPostgres(t *testing.T) {
	if testing.Short() || len(testkit.Must(filepath.Glob("/usr/lib/postgresql/*/bin/initdb"))) == 0 {
		t.Skip("starts the PostgreSQL of Debian")
	}
	t.Parallel()
	open := func(url string) (*sql.DB, error) { return sql.Open("pgx", url) }
	checkPage(t, testkit.Must(open(testdb.Postgres(t, open).URL)))
}

func checkPage(t *testing.T, db *sql.DB) {
	defer db.Close()
	blocks := manual.Read(t, page).Blocks("sql")
	payments, refund, tickets, writeTicket := blocks[0].Code, blocks[1].Code, blocks[2].Code, blocks[3].Code
	testkit.Must(db.Exec(payments + tickets + "CREATE TABLE accounts (id int, cents bigint); INSERT INTO accounts VALUES (1, 0)"))
	t.Run("a payment counts once", func(t *testing.T) { checkKey(t, db) })
	t.Run("look, then act credits twice", func(t *testing.T) { checkLook(t, db) })
	t.Run("one attempt changes the status", func(t *testing.T) { checkStatus(t, db, refund) })
	t.Run("a late write of an earlier attempt is refused", func(t *testing.T) { checkFence(t, db, writeTicket) })
}

func checkLook(t *testing.T, db *sql.DB) {
	testkit.Must(db.Exec("CREATE TABLE credits (id text, cents int)"))
	credits := func(id string, option queuetest.Options, afterLook func()) (n int) {
		s, credit := queuetest.New(t, option), queue.Define[Payment]("credit")
		testkit.Must(credit.Enqueue(t.Context(), s.Client(), Payment{id, 1, 500}))
		testkit.Check(t, queuetest.Work(t, s, credit, Bank{db, afterLook}.LookThenCredit).Err)
		testkit.Check(t, db.QueryRow("SELECT count(*) FROM credits WHERE id = $1", id).Scan(&n))
		return n
	}
	var looked sync.WaitGroup
	looked.Add(2)
	repeated := credits("repeated", queuetest.Twice, func() {})
	overlapped := credits("overlapped", queuetest.Overlap, func() {
		looked.Done()
		looked.Wait()
	})
	if repeated != 1 || overlapped != 2 {
		t.Errorf("%d credits after a repeat and %d after an overlap, want 1 and 2", repeated, overlapped)
	}
}

func checkStatus(t *testing.T, db *sql.DB, update string) {
	testkit.Must(db.Exec("CREATE TABLE orders (id int, status text); INSERT INTO orders VALUES (17, 'paid')"))
	s, refund := queuetest.New(t, queuetest.Twice, queuetest.Overlap), queue.Define[int]("refund")
	testkit.Must(refund.Enqueue(t.Context(), s.Client(), 17))
	var changed atomic.Int64
	o := queuetest.Work(t, s, refund, func(ctx context.Context, j *queue.Job[int]) error {
		result, err := db.ExecContext(ctx, update, j.In)
		if err == nil {
			changed.Add(testkit.Must(result.RowsAffected()))
		}
		return err
	})
	if o.State != queue.Completed || changed.Load() != 1 {
		t.Errorf("%v, and %d attempts have changed the row", o, changed.Load())
	}
}

func checkKey(t *testing.T, db *sql.DB) {
	s, credit := queuetest.New(t, queuetest.Twice, queuetest.Overlap), queue.Define[Payment]("credit")
	testkit.Must(credit.Enqueue(t.Context(), s.Client(), Payment{"repeated", 1, 500}))
	if o := queuetest.Work(t, s, credit, Bank{db: db}.Credit); o.State != queue.Completed {
		t.Fatal(o)
	}
	var overlapping sync.WaitGroup
	for range 8 {
		overlapping.Go(func() {
			if err := (Bank{db: db}).Credit(t.Context(), &queue.Job[Payment]{In: Payment{"overlapping", 1, 30}}); err != nil {
				t.Error(err)
			}
		})
	}
	overlapping.Wait()
	var cents int
	if err := db.QueryRow("SELECT cents FROM accounts").Scan(&cents); err != nil || cents != 530 {
		t.Errorf("the account has %d cents, want 530: %v", cents, err)
	}
}

func checkFence(t *testing.T, db *sql.DB, writeTicket string) {
	s, issue := queuetest.New(t, queuetest.Twice), queue.Define[int]("issue")
	write := func(fence int64) error {
		_, err := db.Exec(writeTicket, 17, fmt.Sprint("code-", fence), fence)
		return err
	}
	var fences []int64
	testkit.Must(issue.Enqueue(t.Context(), s.Client(), 17))
	o := queuetest.Work(t, s, issue, func(_ context.Context, j *queue.Job[int]) error {
		fences = append(fences, j.Fence)
		return write(j.Fence)
	})
	if o.State != queue.Completed || len(fences) != 2 {
		t.Fatal(o, fences)
	}
	testkit.Check(t, write(fences[0]))
	var code string
	if err := db.QueryRow("SELECT code FROM tickets").Scan(&code); err != nil || code != fmt.Sprint("code-", fences[1]) {
		t.Errorf("the ticket has %q after the fences %v: %v", code, fences, err)
	}
}
