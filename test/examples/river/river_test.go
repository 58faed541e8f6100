package river

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
	"github.com/kelpiehq/kelpie/internal/testkit/testdb"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestThePageShowsTheseRecipes(t *testing.T) {
	source := manual.Read(t, "test/examples/river/recipes_test.go").Text
	for _, b := range manual.Read(t, "docs/migrate/river.md").Blocks("go") {
		if !strings.Contains(source, b.Code) {
			t.Errorf("recipes_test.go lacks this block of docs/migrate/river.md:\n%s", b.Code)
		}
	}
}

func TestRetriesSpanNineDays(t *testing.T) {
	s := queuetest.New(t)
	testkit.Must(SendWelcome.Enqueue(t.Context(), s.Client(), "ada"))
	fail := func(context.Context, *queue.Job[string]) error { return errors.New("refused") }
	var span time.Duration
	for range 24 {
		delay := queuetest.Work(t, s, SendWelcome, fail).Delay
		span += delay
		s.Advance(delay)
	}
	if last, days := queuetest.Work(t, s, SendWelcome, fail), span.Hours()/24; last.State != queue.Dead || days < 8 || days > 10 {
		t.Errorf("after %.1f days: %v", days, last)
	}
}

func TestATransactionTakesMoreThanAThousandJobs(t *testing.T) {
	if os.Getenv("KELPIE_TEST_OUTBOX") == "" {
		t.Skip("needs PostgreSQL: run make test-outbox")
	}
	open := func(url string) (*sql.DB, error) { return sql.Open("pgx", url) }
	ctx, s, url := t.Context(), queuetest.New(t), testdb.Postgres(t, open).URL
	db, conn, box := testkit.Must(open(url)), testkit.Must(pgx.Connect(ctx, url)), outbox.Table{Dialect: outbox.Postgres}
	defer db.Close()
	defer conn.Close(ctx)
	testkit.Must(conn.Exec(ctx, testkit.Must(box.Schema())))

	jobs := slices.Repeat([]queue.Request{SendWelcome.Must("ada")}, 1001)
	for _, end := range []func(pgx.Tx, context.Context) error{pgx.Tx.Rollback, pgx.Tx.Commit} {
		tx := testkit.Must(conn.Begin(ctx))
		testkit.Check(t, insertManyTx(ctx, tx, jobs...))
		testkit.Check(t, end(tx, ctx))
	}
	testkit.Check(t, testkit.Must(outbox.NewRelay(db, box, s.Client(), outbox.RelayOptions{})).Flush(ctx))
	queuetest.RequireEnqueued(t, s, SendWelcome, queuetest.Times(len(jobs)))
}

func TestAStarterThatRunsTwiceStartsOneFlow(t *testing.T) {
	s := queuetest.New(t)
	for range 2 {
		testkit.Must(StartOrder.Enqueue(t.Context(), s.Client(), 17))
	}
	start := func(ctx context.Context, j *queue.Job[int]) error { return startOrder(ctx, s.Client(), j.In) }
	pass := func(context.Context, *queue.Job[int]) error { return nil }
	var completed []string
	for _, o := range queuetest.Drain(t, s, queuetest.On(StartOrder, start), queuetest.On(Charge, pass), queuetest.On(Ship, pass)) {
		if o.State == queue.Completed {
			completed = append(completed, o.Kind)
		}
	}
	slices.Sort(completed)
	if want := []string{"order.charge", "order.ship", "order.start", "order.start"}; !slices.Equal(completed, want) {
		t.Errorf("completed %v, want %v", completed, want)
	}
}

func TestEqualArgumentsMakeOneJob(t *testing.T) {
	s := queuetest.New(t)
	for i, to := range []string{"ada", "bob", "ada"} {
		_, err := s.Client().Enqueue(t.Context(), byArgs(SendWelcome.Must(to)))
		if want := []error{nil, nil, queue.ErrDuplicate}[i]; !errors.Is(err, want) {
			t.Errorf("enqueue %d: %v, want %v", i+1, err, want)
		}
	}
}

func TestAScheduleRunsAtOnceAndWithJitter(t *testing.T) {
	s, runs := queuetest.New(t), 0
	report := queuetest.On(Charge, func(ctx context.Context, j *queue.Job[int]) error {
		if err := jitter(ctx, &j.Info); err != nil {
			return err
		}
		runs++
		return nil
	})
	testkit.Check(t, runOnStart(t.Context(), s.Client(), queue.Schedule{Name: "yearly", Cron: "@every 8760h", Job: Charge.Must(1)}))
	if first := queuetest.Drain(t, s, report)[0]; first.Err == nil || first.Delay > 5*time.Minute {
		t.Fatalf("the job must wait for up to 5 minutes: %v", first)
	}
	s.Advance(5 * time.Minute)
	if queuetest.Drain(t, s, report); runs != 1 {
		t.Errorf("%d runs, want 1", runs)
	}
}

func TestAJobIsDeadAfterTenSnoozes(t *testing.T) {
	s := queuetest.New(t)
	testkit.Must(Ship.Enqueue(t.Context(), s.Client(), 17))
	poll := func(ctx context.Context, j *queue.Job[int]) error { return snoozeTenTimes(ctx, &j.Info) }
	for i, want := range append(slices.Repeat([]queue.State{queue.Delayed}, 10), queue.Dead) {
		if o := queuetest.Work(t, s, Ship, poll); o.State != want || o.Attempt != 1 {
			t.Fatalf("run %d: %v, want %s in attempt 1", i+1, o, want)
		}
		s.Advance(time.Minute)
	}
}
