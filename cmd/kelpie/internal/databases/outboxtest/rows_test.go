package outboxtest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

var suite = map[string]func(*fixture){
	"commit":         onlyACommitMakesAJob,
	"plain-insert":   aPlainInsertMakesAJob,
	"options":        optionsPayloadAndTraceArriveWhole,
	"duplicates":     uniqueKeysAndChosenIDsRefuseDuplicates,
	"webhooks":       webhooksKeepTheirDefaults,
	"late-commit":    aLateCommitIsFoundAndBlocksNothing,
	"order":          jobsKeepTheirOrder,
	"large-rows":     largeRowsTakeSeveralReads,
	"backlog":        aReadDoesNotSortTheBacklog,
	"bad-rows":       badRowsStayAndRunAfterCorrection,
	"many-bad-rows":  aFullReadOfBadRowsBlocksNothing,
	"strict-bad":     aBadStrictRowHoldsBackItsGroup,
	"strict-others":  onlyStrictRowsOfThisReleaseHoldBack,
	"strict-many":    manyHeldRowsStarveNoOthers,
	"strict-relays":  relaysKeepTheOrderWhileRowsAreCorrected,
	"reserved-id":    aRowWaitsForAReservedID,
	"same-uuid":      rowsWithOneUUIDAreCountedAsDuplicates,
	"rest":           aRestingRelayFindsNewAndCorrectedRows,
	"false-age":      aRowFromTheFutureGetsOld,
	"kept-rows":      rowsThatComeBackAreAnError,
	"row-security":   rowSecurityIsRefusedOrReported,
	"encodings":      textArrivesAsUTF8,
	"serializable":   aRelayAbortsNoSerializableTransaction,
	"parameters":     foreignParametersAreTakenOrNamed,
	"overview":       aRelayWithoutANodeReportsToTheOverview,
	"deadline":       atAndExpiresMakeADeadline,
	"empty-options":  optionsCanBeEmptyInManyWays,
	"queuetest":      flushWorksWithQueuetest,
	"wake":           wakeEndsTheWaitForAPoll,
	"failing-queue":  aFailingQueueBlocksNoOther,
	"redis-away":     rowsWaitWhileRedisIsAway,
	"redis-full":     rowsWaitWhileRedisIsFull,
	"queue-full":     rowsWaitWhileTheirQueueIsFull,
	"lost-command":   aRowStaysIfItsOutcomeIsUnknown,
	"failed-delete":  aRowThatIsReadAgainMakesNoJob,
	"refused-unique": aRefusedUniqueJobHasAReceipt,
	"reused-seq":     aNewRowWithAnOldSeqIsNotDeleted,
	"paused-relay":   aPausedRelayMakesNoSecondJob,
	"receipts":       receiptsAreShortenedAndDeleted,
	"replicas":       aRowStaysUntilAReplicaHasItsJob,
	"table-names":    tableNamesAreQuoted,
	"rights":         aRelayNeedsThreeRights,
	"connections":    unsafeConnectionsAndTablesAreRefused,
	"redis-users":    theReleasedRedisUsersCanRelay,
}

func TestOutbox(t *testing.T) {
	onServers(t, func(t *testing.T, s *server) {
		for name, test := range suite {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(newFixture(t, s))
			})
		}
	})
}

func onlyACommitMakesAJob(f *fixture) {
	f.flush() // its first pass checks the rights, for which SQLite needs the write lock
	tx := f.begin()
	must(f.table.Enqueue(f.ctx, tx, job("rolled back")))
	f.flush()
	f.ok(tx.Rollback())
	f.flush()
	f.want(0, 0)

	tx = f.begin()
	for _, invalid := range []queue.Request{{Kind: "no kind"}, job("", queue.JobOptions{WaitReplicas: 1})} {
		if _, err := f.table.Enqueue(f.ctx, tx, job("valid"), invalid); !errors.Is(err, queue.ErrBadInput) {
			f.Fatalf("%+v: got %v, want ErrBadInput", invalid, err)
		}
	}
	ids := must(f.table.Enqueue(f.ctx, tx, job("first")))
	for _, s := range []outbox.Statement{must(f.table.Insert(job("second"))), must(f.table.Insert())} {
		must(tx.ExecContext(f.ctx, s.SQL, s.Args...))
		ids = append(ids, s.IDs...)
	}
	f.ok(tx.Commit())
	f.want(2, 0)
	f.flush()
	f.want(0, 2)
	f.equal("jobs", f.waiting("default"), ids)
	f.equal("relayed", f.relay.Info().Relayed, int64(2))
}

func aPlainInsertMakesAJob(f *fixture) {
	const payload = `{"to": "ada@example.org",  "to": 1.0}` // a JSON column would change it
	began := time.Now()
	f.exec(`INSERT INTO {table} (kind, payload, options) VALUES ('mail.send', '` + payload + `', '{"delay":"90s"}')`)
	f.exec(`INSERT INTO {table} (kind) VALUES ('ping'), ('ping')`)
	redistest.Eventually(f, "the first row has an age", func() bool { return f.status().OldestMS > 0 })
	if age, most := f.status().OldestMS, time.Since(began).Milliseconds()+1000; age > most {
		f.Errorf("the first row is %d ms old, want at most %d", age, most)
	}
	var id string
	f.ok(f.db.QueryRow(f.sql("SELECT uuid FROM {table} WHERE kind = 'mail.send'")).Scan(&id))
	f.flush()
	f.want(0, 3)
	r := f.record(id)
	f.equal("job", []any{r.Kind, r.Queue, string(r.Payload), r.DueAt.Sub(r.EnqueuedAt)}, []any{"mail.send", "default", payload, 90 * time.Second})
	f.equal("status", f.status(), outbox.Status{Errors: []outbox.RowError{}})
}

// Redis must have the same bytes as after a direct enqueue.
func optionsPayloadAndTraceArriveWhole(f *fixture) {
	requests := []queue.Request{
		job(""),
		job("Grüße, 世界 🐑 \u2028 '\"\\ ? $1 \r\n ", queue.JobOptions{Queue: "mail", ID: "order:17", Delay: 90 * time.Second, Priority: queue.Priority(0), MaxAttempts: 7}),
		job("\xff\xfe binary", queue.JobOptions{At: time.Date(2100, 1, 2, 3, 4, 5, 6e6, time.FixedZone("", 3600)), Timeout: 1500 * time.Microsecond, Retention: time.Hour}),
		job("a\x00b", queue.JobOptions{Backoff: queue.Backoff{Growth: queue.Exponential, Base: 2 * time.Second, Max: time.Minute}, Await: true, Expires: time.Hour}),
		job("\ufeffnull", queue.JobOptions{Group: `t"1<`, Order: queue.OrderSkipDead, Backoff: queue.Backoff{Base: time.Minute}}),
		job(" ", queue.JobOptions{Unique: "🐑 \x00\n\"key\"", UniqueFor: time.Hour, OnDuplicate: queue.DuplicateUpdate}),
		job("{}", queue.JobOptions{Meta: queue.Meta{}.With("user", "🐑 \u2028 \"a\\\n&"), Unique: "other", UniqueWhile: queue.Waiting, Group: "g", Order: queue.OrderStrict}),
	}
	for field := range reflect.TypeFor[queue.JobOptions]().Fields() {
		isSet := func(r queue.Request) bool { return !reflect.ValueOf(r.JobOptions).FieldByIndex(field.Index).IsZero() }
		if field.Name != "WaitReplicas" && !slices.ContainsFunc(requests, isSet) {
			f.Errorf("no request has the option %s", field.Name)
		}
	}
	ctx := trace.ContextWithSpanContext(f.ctx, trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID{1, 2}, SpanID: trace.SpanID{3, 4}, TraceFlags: trace.FlagsSampled,
	}))
	ids := must(f.table.Enqueue(ctx, f.db, requests...))
	f.flush()
	direct := f.connect(redistest.Shared(f).URL(), queue.Options{Prefix: redistest.Prefix(f)})
	for i, r := range requests {
		f.equal(fmt.Sprint("job ", i), body(f.ctx, f.client, ids[i]), body(f.ctx, direct, must(direct.Enqueue(ctx, r))))
	}
	if got := body(f.ctx, f.client, ids[0]); !strings.Contains(got, " p00-0102") {
		f.Errorf("the job %q has no trace", got)
	}
}

// body returns the queue of a job and what Redis stores for it, without the time of the enqueue.
func body(ctx context.Context, c *queue.Client, id string) string {
	name := must(c.Find(ctx, id)).Queue
	text := must(store.Of(c).Redis.HGet(ctx, store.Of(c).Key(name, "jobs"), id).Result())
	h, _, err := jobdata.ParseBody([]byte(text))
	check(err)
	return name + " " + strings.NewReplacer(fmt.Sprint(h.Enqueued), "NOW", fmt.Sprint(h.Enqueued+90_000), "NOW+90s").Replace(text)
}

func uniqueKeysAndChosenIDsRefuseDuplicates(f *fixture) {
	refuse, replace, chosen := queue.JobOptions{Unique: "a"}, queue.JobOptions{Unique: "b", OnDuplicate: queue.DuplicateReplace}, queue.JobOptions{ID: "order:17"}
	round := func(payload string) []queue.Request {
		return []queue.Request{job(payload, refuse), job(payload, replace), job(payload, chosen)}
	}
	ids := f.commit(append(round("1"), round("2")...)...)
	f.flush()
	f.commit(round("3")...)
	f.flush()
	f.want(0, 3)
	f.equal("bad rows", f.status().Bad, int64(0))
	f.equal("relayed rows and duplicates", []int64{f.relay.Info().Relayed, f.relay.Info().Duplicates}, []int64{5, 4})
	f.equal("chosen id", ids[2], "order:17")
	for i, want := range []string{"1", "3", "1"} {
		f.equal("payload of "+ids[i], string(f.record(ids[i]).Payload), want)
	}
}

func webhooksKeepTheirDefaults(f *fixture) {
	hook := queue.Request{Kind: "webhook", Payload: []byte(`{"url":"https://hooks.example.org/paid"}`), JobOptions: queue.JobOptions{Group: "host:"}}
	twice := hook
	twice.MaxAttempts = 2
	ids := f.commit(hook, twice)
	f.exec(`INSERT INTO {table} (kind, payload, options) VALUES ('webhook', ?, '{"id":"plain","group":"host:"}')`, string(hook.Payload))
	f.flush()
	for id, attempts := range map[string]int{ids[0]: 10, ids[1]: 2, "plain": 10} {
		r := f.record(id)
		f.equal("attempts and group of "+id, []any{r.MaxAttempts, r.Group}, []any{attempts, "host:hooks.example.org"})
	}
}

// MariaDB lets a DELETE or UPDATE wait for an open insert, if it scans the table.
func aLateCommitIsFoundAndBlocksNothing(f *fixture) {
	f.commit(job("before"))
	var commitLate func()
	if f.table.Dialect == outbox.SQLite { // it has one writer at a time
		f.exec("INSERT INTO {table} (seq, kind) VALUES (3, 'after')")
		commitLate = func() { f.exec("INSERT INTO {table} (seq, kind) VALUES (2, 'late')") }
	} else {
		tx := f.begin()
		must(f.table.Enqueue(f.ctx, tx, job("late")))
		f.commit(job("after"))
		commitLate = func() { f.ok(tx.Commit()) }
	}
	f.commit(slices.Repeat([]queue.Request{job("after")}, 20)...)
	f.exec("INSERT INTO {table} (kind) VALUES ('no kind'), ('no kind')")
	f.fails(f.try(), "no kind")
	f.want(0, 22)
	commitLate()
	f.flush()
	f.want(0, 23)
}

func jobsKeepTheirOrder(f *fixture) {
	want := map[string][]string{}
	for _, size := range []int{3, 1001, 1} { // more than one statement, and than two reads
		requests := make([]queue.Request, size)
		for i := range requests {
			requests[i] = job(strconv.Itoa(i), queue.JobOptions{Queue: []string{"a", "b", "a"}[i%3], MaxAttempts: 1 + i%2})
		}
		for i, id := range f.commit(requests...) {
			want[requests[i].Queue] = append(want[requests[i].Queue], id)
		}
	}
	f.flush()
	for name, ids := range want {
		f.equal("jobs of "+name, f.waiting(name), ids)
	}
}

func largeRowsTakeSeveralReads(f *fixture) {
	text, binary := job(strings.Repeat("'", queue.DefaultMaxPayload)), job(strings.Repeat("\xff", queue.DefaultMaxPayload))
	ids := f.commit(text, text, text, binary, text, job("small"))
	f.flush()
	f.equal("jobs", f.waiting("default"), ids)
	f.equal("text", f.record(ids[0]).Payload, text.Payload)
	f.equal("bytes", f.record(ids[3]).Payload, binary.Payload)
}

// The database has no statistics of these rows yet.
func aReadDoesNotSortTheBacklog(f *fixture) {
	var read, plan string
	f.intercept(steps{afterRead: func(query string) { read = query }})
	f.flush()
	for range 10 {
		f.insertMany("ping", "default")
	}
	explain := map[outbox.Dialect][2]string{
		outbox.Postgres: {"EXPLAIN (FORMAT JSON) ", "Sort"}, outbox.MySQL: {"EXPLAIN FORMAT=JSON ", "filesort"}, outbox.SQLite: {"EXPLAIN QUERY PLAN ", "B-TREE"},
	}[f.table.Dialect]
	rows := must(f.db.Query(explain[0] + read))
	defer rows.Close()
	for rows.Next() {
		var line string
		f.ok(rows.Scan(append(slices.Repeat([]any{new(any)}, len(must(rows.Columns()))-1), &line)...))
		plan += line
	}
	if !strings.Contains(plan, f.table.Name) || strings.Contains(plan, explain[1]) {
		f.Errorf("the read has this plan: %s", plan)
	}
}

func badRowsStayAndRunAfterCorrection(f *fixture) {
	type bad struct {
		column string
		value  any
		says   string
	}
	rows := []bad{
		{"options", `{"delay":`, "incomplete"},
		{"options", `{"delay":"1s"} x`, "follows"},
		{"options", `"text"`, "JSON object"},
		{"options", `{"colour":"🐑"}`, "unknown field"},
		{"options", `{"delay":90}`, "must be a string"},
		{"options", `{"priority":10}`, "priority"},
		{"options", `{"queue":"mail"}`, "column queue"},
		{"options", `{"wait_replicas":1}`, "replicas"},
		{"options", `{"id":"a b"}`, "id"},
		{"options", `{"id":"a","unique":"b"}`, "one of them"},
		{"options", `{"order":"strict"}`, "group"},
		{"options", `{"payload_base64":"?"}`, "base64"},
		{"options", `{"` + strings.Repeat("🐑", 20_000) + `":1}`, "unknown field"},
		{"kind", "", "kind"},
		{"kind", "mail:send", "kind"},
		{"queue", "", "queue"},
		{"queue", "cluster", "reserved"},
		{"queue", strings.Repeat("ü", 250), "queue"},
		{"payload", strings.Repeat("x", queue.DefaultMaxPayload+1), "payload"},
	}
	if f.table.Dialect != outbox.Postgres { // its column has the type uuid
		rows = append(rows, bad{"uuid", "", "uuid"}, bad{"uuid", "two words", "uuid"}, bad{"uuid", "a\x00b", "uuid"})
	}
	if f.table.Dialect == outbox.SQLite { // its columns take any bytes
		rows = append(rows, bad{"uuid", []byte{0xff, 0, 1}, "uuid"}, bad{"uuid", []byte{}, "uuid"}, bad{"options", "{\"group\":\"\xff\"}", "UTF-8"})
	}
	for _, row := range rows {
		if row.column == "kind" {
			f.exec("INSERT INTO {table} (kind) VALUES (?)", row.value)
		} else {
			f.exec("INSERT INTO {table} (kind, "+row.column+") VALUES ('ping', ?)", row.value)
		}
	}
	f.commit(job("good"))
	if err := f.try(); !errors.Is(err, queue.ErrBadInput) {
		f.Fatalf("got %v, want ErrBadInput", err)
	}
	f.flush()
	f.want(0, 1)
	s := f.status()
	f.equal("bad rows in Status and Info", []int64{s.Bad, f.relay.Info().Bad}, []int64{int64(len(rows)), int64(len(rows))})
	f.equal("errors in Status", len(s.Errors), min(len(rows), 20))
	for i, row := range rows {
		var text string
		f.ok(f.db.QueryRow(f.sql("SELECT error FROM {table} WHERE seq = ?"), i+1).Scan(&text))
		if !strings.Contains(text, row.says) || len(text) > 1000 {
			f.Errorf("row %d has the error %.1000q, want a short one with %q", i+1, text, row.says)
		}
		uuid := fmt.Sprintf("00000000-0000-0000-0000-%012d", i)
		f.exec("UPDATE {table} SET uuid = ?, kind = 'ping', queue = 'default', payload = NULL, options = NULL, error = NULL WHERE seq = ?", uuid, i+1)
	}
	f.flush()
	f.want(0, 1+len(rows))
}

// insertMany inserts a full read of rows with this kind and queue.
func (f *fixture) insertMany(kind, name string) {
	f.exec("INSERT INTO {table} (kind, queue) VALUES " + strings.Repeat(fmt.Sprintf(",('%s', '%s')", kind, name), 500)[1:])
}

func aFullReadOfBadRowsBlocksNothing(f *fixture) {
	f.insertMany("no kind", "default")
	f.commit(job("good"))
	f.fails(f.try(), "no kind")
	f.want(0, 1)
	f.equal("bad rows", f.status().Bad, int64(500))
}

func optionsCanBeEmptyInManyWays(f *fixture) {
	all := []any{nil, "", " \r\n", "null", "{}", "[]", "\ufeff{}", " { } ", `{"delay":null}`, `{"traceparent":"invalid"}`, "\ufeff\n" + `{ "id" : "last" }` + "\n"}
	for _, options := range all {
		f.exec("INSERT INTO {table} (kind, payload, options) VALUES ('ping', 'text', ?)", options)
	}
	f.flush()
	f.want(0, len(all))
	f.equal("payload", string(f.record("last").Payload), "text")
}

var count = queue.Define[int]("count")

// inMemory changes to a namespace whose clock the test moves. work runs the due jobs of the kind
// count, and returns their inputs.
func (f *fixture) inMemory() (s *queuetest.Space, work func() []int) {
	s = queuetest.New(f.T)
	f.use(s.Client())
	return s, func() (ran []int) {
		queuetest.Drain(f.T, s, queuetest.On(count, func(_ context.Context, j *queue.Job[int]) error {
			ran = append(ran, j.In)
			return nil
		}))
		return ran
	}
}

func flushWorksWithQueuetest(f *fixture) {
	s, work := f.inMemory()
	f.commit(must(count.Request(1)), must(count.Request(2, queue.JobOptions{Delay: time.Hour})))
	queuetest.RequireNotEnqueued(f.T, s, count)
	f.flush()
	f.equal("jobs", work(), []int{1})
	s.Advance(time.Hour)
	f.commit(must(count.Request(3)))
	f.flush()
	f.equal("jobs after an hour", work(), []int{2, 3})
}

func wakeEndsTheWaitForAPoll(f *fixture) {
	f.relay = must(outbox.NewRelay(f.db, f.table, f.client, outbox.RelayOptions{Poll: time.Minute, Logger: silent}))
	f.background(f.relay.Run)
	for n := 1; n <= 3; n++ {
		f.commit(job(""))
		f.relay.Wake()
		redistest.Eventually(f, "the row is relayed", func() bool { return f.stored() == n })
	}
}
