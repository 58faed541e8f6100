package outboxtest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// strict returns the options of a row of a strict group. more are further fields.
func strict(id, group string, more ...string) string {
	return "{" + strings.Join(append(more, fmt.Sprintf(`"id":%q,"group":%q,"order":"strict"`, id, group)), ",") + "}"
}

// insert inserts a row for each value of the column options, with one statement.
func (f *fixture) insert(options ...string) {
	f.Helper()
	f.exec("INSERT INTO {table} (kind, options) VALUES ('ping', '" + strings.Join(options, "'), ('ping', '") + "')")
}

func (f *fixture) wantJobs(ids ...string) {
	f.Helper()
	f.equal("jobs", f.waiting(queue.DefaultQueue), ids)
}

func (f *fixture) failsWith(want error) {
	f.Helper()
	if err := f.try(); !errors.Is(err, want) {
		f.Fatalf("got %v, want %v", err, want)
	}
}

func aBadStrictRowHoldsBackItsGroup(f *fixture) {
	var want []string
	for i, bad := range []struct{ kind, queue, payload, options string }{
		{"ping", "default", "", `{"timeout":30,"group":"%s","order":"strict"}`},
		{"ping", "default", "", `{"group":"%s", "order" : "strict",}`},
		{"ping", "default", "", `{"group":"%s","order":"Strict"}`},
		{"ping", "default", "", `{"group":"%s","ordr":"strict"}`},
		{"no kind", "default", "", `{"group":"%s","order":"strict"}`},
		{"ping", "", "", `{"group":"%s","order":"strict"}`},
		{"ping", "default", strings.Repeat("x", queue.DefaultMaxPayload+1), `{"group":"%s","order":"strict"}`},
		{"ping", "default", "", `{"grop":"%s","order":"strict"}`},
	} {
		group := fmt.Sprint("account:", i, ":")
		f.insert(strict(group+"open", group))
		f.exec("INSERT INTO {table} (kind, queue, payload, options) VALUES (?, ?, ?, ?)", bad.kind, bad.queue, bad.payload, fmt.Sprintf(bad.options, group))
		f.insert(strict(group+"withdraw", group), strict(group+"other", group+"other"))
		f.failsWith(queue.ErrBadInput)
		info := f.relay.Info()
		f.equal("bad and held rows of the relay", []int64{info.Bad, info.Held, info.OldestMS}, []int64{1, 1, 0})

		f.use(f.client) // a new relay knows nothing
		f.insert(`{"id":"` + group + `close","group":"` + group + `"}`)
		f.flush()
		want = append(want, group+"open", group+"other")
		f.wantJobs(want...)
		s := f.status()
		f.equal("pending, held and bad rows", []int64{s.Pending, s.Held, s.Bad, s.OldestMS}, []int64{2, 2, 1, 0})
		f.fails(errors.New(s.Errors[0].Error), "blocks group "+group+": ")

		if i%2 == 0 {
			f.exec("UPDATE {table} SET kind = 'ping', payload = NULL, options = ?, error = NULL WHERE error IS NOT NULL", strict(group+"deposit", group))
			want = append(want, group+"deposit")
		} else {
			f.exec("DELETE FROM {table} WHERE error IS NOT NULL")
		}
		f.flush()
		want = append(want, group+"withdraw", group+"close")
		f.wantJobs(want...)
		f.equal("held rows of the relay", f.relay.Info().Held, int64(0))
	}
}

func onlyStrictRowsOfThisReleaseHoldBack(f *fixture) {
	f.exec("INSERT INTO {table} (kind, options, error) VALUES ('ping', ?, 'options: timeout 30: must be a string')", strict("old", "a", `"timeout":30`))
	f.exec("INSERT INTO {table} (kind, queue, options) VALUES ('ping', 'other', ?)", strict("elsewhere", "c", `"timeout":30`))
	f.insert(`{"group":"b","order":"skip-dead","timeout":30}`, strict("a", "a"), strict("b", "b"), strict("c", "c"))
	for i, host := range []string{"one", "one", "two"} {
		options := strict(fmt.Sprint("hook", i), "host:", []string{`"timeout":30`, `"timeout":"1s"`}[min(i, 1)])
		f.exec("INSERT INTO {table} (kind, payload, options) VALUES ('webhook', ?, ?)", `{"url":"https://`+host+`.example.org/"}`, options)
	}
	f.failsWith(queue.ErrBadInput)
	f.wantJobs("a", "b", "c", "hook2")
	f.equal("held rows", f.status().Held, int64(1))
}

func manyHeldRowsStarveNoOthers(f *fixture) {
	options, ids := []string{strict("bad", "g", `"timeout":30`)}, []string{"free", "later"}
	for i := range 1600 {
		options, ids = append(options, strict(fmt.Sprint(i), "g")), append(ids, fmt.Sprint(i))
	}
	f.insert(append(options, `{"id":"free"}`)...)
	f.failsWith(queue.ErrBadInput)
	f.insert(`{"id":"later"}`)
	f.flush()
	f.want(1600, 2)
	f.equal("held rows", []int64{f.status().Held, f.relay.Info().Held}, []int64{1600, 1600})
	f.exec("DELETE FROM {table} WHERE error IS NOT NULL")
	f.flush()
	f.wantJobs(ids...)
}

func relaysKeepTheOrderWhileRowsAreCorrected(f *fixture) {
	var options, ids []string
	for i := range 60 {
		ids = append(ids, fmt.Sprint("job", i))
		options = append(options, strict(ids[i], "g", []string{`"timeout":30`, `"timeout":"1s"`}[min(i%10, 1)]))
	}
	for range 3 {
		f.background(must(outbox.NewRelay(f.db, f.table, f.client, outbox.RelayOptions{Poll: 5 * time.Millisecond, Logger: silent})).Run)
	}
	for some := range slices.Chunk(options, 7) {
		f.insert(some...)
	}
	f.await("all rows are relayed", func() bool {
		if s := f.status(); len(s.Errors) > 0 {
			f.exec(`UPDATE {table} SET options = replace(options, ':30', ':"1s"'), error = NULL WHERE seq = ?`, s.Errors[0].Seq)
		}
		_ = f.try() // it finds the next bad row
		return f.count("SELECT count(*) FROM {table}") == 0
	})
	f.wantJobs(ids...)
}

func aRowWaitsForAReservedID(f *fixture) {
	s, work := f.inMemory()
	row := func(n int, id, group string) queue.Request {
		o := queue.JobOptions{ID: id, Group: group}
		if group != "" {
			o.Order = queue.OrderStrict
		}
		return must(count.Request(n, o))
	}
	for _, id := range []string{"remind", "deposit"} {
		must(f.client.Enqueue(f.ctx, row(0, id, "")))
		must(f.client.Cancel(f.ctx, queue.DefaultQueue, id))
	}
	f.commit(row(1, "remind", ""), row(2, "", ""), row(3, "deposit", "a"), row(4, "", "b"), row(5, "", "a"))
	f.failsWith(queue.ErrReserved)
	f.use(f.client)
	f.commit(row(6, "", "a"))
	f.failsWith(queue.ErrReserved)
	f.equal("jobs", slices.Sorted(slices.Values(work())), []int{2, 4})
	info := f.relay.Info()
	f.equal("held, reserved, bad and relayed rows", []int64{info.Held, info.Reserved, info.Bad, info.Relayed}, []int64{4, 2, 0, 0})

	s.Advance(11 * time.Minute)
	f.flush()
	ran := work()
	f.equal("number of jobs", len(ran), 4)
	f.equal("jobs of the group", slices.DeleteFunc(ran, func(n int) bool { return n == 1 }), []int{3, 5, 6})
	f.equal("held rows", f.relay.Info().Held, int64(0))
}

func rowsWithOneUUIDAreCountedAsDuplicates(f *fixture) {
	const row = "('00000000-0000-0000-0000-000000000001', 'ping')"
	f.exec("INSERT INTO {table} (uuid, kind) VALUES " + row + ", " + row)
	f.flush()
	f.exec("INSERT INTO {table} (uuid, kind) VALUES " + row)
	f.flush()
	f.want(0, 1)
	if info := f.relay.Info(); info.Relayed != 1 || info.Duplicates != 2 {
		f.Errorf("%d rows are relayed and %d are duplicates, want 1 and 2", info.Relayed, info.Duplicates)
	}
	f.commit(job(""))
	f.dieBeforeDelete()
	f.flush()
	f.equal("duplicates after a repeat", f.relay.Info().Duplicates, int64(0))
}

// Each read takes so long that the relay rests for at least a second.
func aRestingRelayFindsNewAndCorrectedRows(f *fixture) {
	f.insert(`{"timeout":30}`)
	var reads, queries atomic.Int64
	f.intercept(steps{
		beforeQuery: func() { queries.Add(1) },
		afterRead:   func(string) { time.Sleep(5 * time.Millisecond); reads.Add(1) },
	})
	f.failsWith(queue.ErrBadInput)
	began, before := time.Now(), reads.Load()
	queries.Store(0)
	f.background(f.relay.Run)
	f.await("the idle relay has polled several times", func() bool { return queries.Load() >= 8 })
	if n, most := reads.Load()-before, 1+int64(time.Since(began)/time.Second); n > most {
		f.Errorf("an idle relay has read the table %d times, want at most %d", n, most)
	}
	f.insert(`{"id":"new"}`)
	f.await("the new row is relayed", func() bool { return f.count("SELECT count(*) FROM {table}") == 1 })
	f.exec(`UPDATE {table} SET options = '{"id":"corrected"}', error = NULL`)
	f.await("the corrected row is relayed", func() bool { return f.stored() == 2 })
}

func aRowFromTheFutureGetsOld(f *fixture) {
	f.insert(strict("bad", "g", `"timeout":30`), strict("held", "g"))
	f.exec("UPDATE {table} SET created_at = '2100-01-01 00:00:00'")
	redistest.Eventually(f, "the held row has an age", func() bool {
		f.insert(`{"timeout":30}`) // makes the relay count
		f.failsWith(queue.ErrBadInput)
		return f.relay.Info().HeldMS > 0
	})
}

func rowsThatComeBackAreAnError(f *fixture) {
	switch f.table.Dialect {
	case outbox.SQLite:
		f.exec("CREATE TRIGGER keep BEFORE DELETE ON {table} BEGIN SELECT RAISE(IGNORE); END")
	case outbox.Postgres:
		f.exec("CREATE RULE keep AS ON DELETE TO {table} DO INSTEAD NOTHING")
	default:
		return // MySQL cannot ignore a DELETE
	}
	id := f.commit(job(""))[0]
	f.fails(f.try(), "comes back after its DELETE")
	f.fails(errors.New(f.relay.Info().Error), "comes back")
	if left := time.Until(time.UnixMilli(int64(f.redis().ZScore(f.ctx, f.key("relayed"), id).Val()))); left < 29*24*time.Hour {
		f.Errorf("the receipt of the row lasts for %v, want 30 days", left)
	}
	f.exec(map[outbox.Dialect]string{outbox.SQLite: "DROP TRIGGER keep", outbox.Postgres: "DROP RULE keep ON {table}"}[f.table.Dialect])
	f.flush()
	f.want(0, 1)
	f.equal("error and duplicates", []any{f.relay.Info().Error, f.relay.Info().Duplicates}, []any{"", int64(0)})
}
