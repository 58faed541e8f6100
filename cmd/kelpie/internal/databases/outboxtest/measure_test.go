package outboxtest

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testdb"
	"github.com/kelpiehq/kelpie/queue"
)

// judged gives the measurements their full size, and compares them with their limits.
var judged = testkit.TimesCount()

func TestTimesFromCommitToHandler(t *testing.T) {
	needEverything(t)
	onServers(t, func(t *testing.T, s *server) {
		t.Run("one-relay", func(t *testing.T) { measureStarts(newFixture(t, s), 1, false, 100*time.Millisecond) })
		t.Run("three-relays", func(t *testing.T) { measureStarts(newFixture(t, s), 3, false, 100*time.Millisecond) })
		t.Run("wake", func(t *testing.T) { measureStarts(newFixture(t, s), 1, true, 10*time.Millisecond) })
	})
}

// measureStarts commits single jobs, about 100 a second.
func measureStarts(f *fixture, relays int, wake bool, limit time.Duration) {
	jobs := 30
	if judged {
		jobs = 1000
	}
	url := redistest.Dedicated(f).URL()
	f.use(f.connect(url, queue.Options{}))
	committed, started := make([]time.Time, jobs), make([]atomic.Pointer[time.Time], jobs)
	f.startWorker(url, func(i int) { started[i].Store(new(time.Now())) })
	f.background(f.relay.Run)
	for range relays - 1 {
		f.background(f.newRelay(f.open(f.url).DB, f.connect(url, queue.Options{})).Run)
	}
	for i := range jobs {
		time.Sleep(rand.N(20 * time.Millisecond))
		f.commit(must(count.Request(i)))
		if committed[i] = time.Now(); wake {
			f.relay.Wake()
		}
	}
	took := make([]time.Duration, jobs)
	for i := range took {
		f.await("the job starts", func() bool { return started[i].Load() != nil })
		took[i] = started[i].Load().Sub(committed[i]).Round(100 * time.Microsecond)
	}
	slices.Sort(took)
	p99 := took[jobs*99/100]
	f.Logf("%s, %d jobs: p50 %v, p99 %v, max %v", f.Name(), jobs, took[jobs/2], p99, took[jobs-1])
	f.equal("jobs", f.stored(), jobs)
	if judged && p99 > limit {
		f.Errorf("p99 is %v, want at most %v", p99, limit)
	}
}

func TestMemoryOfARelayDoesNotGrowWithItsBacklog(t *testing.T) {
	needEverything(t)
	program, rows := buildKelpie(t), 2000
	if judged {
		rows = 100_000
	}
	onServers(t, func(t *testing.T, s *server) {
		small, large := peakMemory(newFixture(t, s), program, rows), peakMemory(newFixture(t, s), program, 10*rows)
		if judged && large > small*1.2 {
			t.Errorf("ten times the rows take %.1f MiB in place of %.1f, want at most a fifth more", large, small)
		}
	})
}

// peakMemory returns the peak resident memory (MiB) of a node that relays so many rows of 200 bytes.
func peakMemory(f *fixture, program string, rows int) float64 {
	url := redistest.Dedicated(f).URL()
	f.use(f.connect(url, queue.Options{}))
	f.commit(job(strings.Repeat("x", 200)))
	for have := 1; have < rows; have *= 2 {
		f.exec(fmt.Sprint("INSERT INTO {table} (kind, payload) SELECT kind, payload FROM {table} LIMIT ", min(have, rows-have)))
	}
	began, relay := time.Now(), f.startRelay(testdb.Group(f.T), program, "relay", url)
	defer relay.Kill()
	for stored := 0; stored < rows; stored = f.stored() {
		f.await("the relay goes on", func() bool { time.Sleep(50 * time.Millisecond); return f.stored() > stored })
	}
	took := time.Since(began)
	f.await("the table is empty", func() bool { return f.status().Pending == 0 })
	f.want(0, rows)
	_, peak, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", relay.PID())))), "VmHWM:")
	var kib float64
	must(fmt.Sscan(peak, &kib))
	f.Logf("%s, %d rows: peak memory %.1f MiB, relayed in %v", f.server.name, rows, kib/1024, took.Round(100*time.Millisecond))
	return kib / 1024
}

// leftovers fill a table with rows that an idle relay must pass.
var leftovers = map[string]func(f *fixture, rows int){
	"bad": func(f *fixture, rows int) {
		f.fill(`{"priority":77}`, rows)
		f.exec("UPDATE {table} SET error = 'options: priority 77: must be 0 to 9'")
	},
	"blocking": func(f *fixture, rows int) {
		f.fill(`{"priority":77,"group":"g","order":"strict"}`, rows)
		f.exec("UPDATE {table} SET error = concat('blocks group g', seq, ': options: priority 77: must be 0 to 9')")
	},
	"held": func(f *fixture, rows int) {
		f.insert(strict("bad", "g", `"priority":77`))
		f.fill(`{"group":"g","order":"strict"}`, rows)
	},
	"deleted": func(f *fixture, rows int) { // an open snapshot keeps them, as during a backup
		must(must(f.db.BeginTx(f.ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead})).Exec(f.sql("SELECT count(*) FROM {table}")))
		f.fill("{}", rows)
	},
}

// fill adds rows with these options and a payload of 200 bytes.
func (f *fixture) fill(options string, rows int) {
	for range rows / 1000 {
		f.exec("INSERT INTO {table} (kind, payload, options) VALUES " + strings.Repeat(",('ping', '"+strings.Repeat("x", 200)+"', '"+options+"')", 1000)[1:])
	}
}

func TestCostOfAnIdleRelay(t *testing.T) {
	needEverything(t)
	rows, settle, window := 1000, time.Duration(0), 300*time.Millisecond
	if judged {
		rows, settle, window = 100_000, 25*time.Second, time.Minute
	}
	onServers(t, func(t *testing.T, s *server) {
		if s.Server == nil || s.behind != nil {
			return
		}
		for name, fill := range leftovers {
			t.Run(name, func(t *testing.T) {
				f := newFixture(t, s)
				fill(f, rows)
				if err := f.relay.Flush(f.ctx); err != nil && !errors.Is(err, queue.ErrBadInput) {
					t.Fatal(err)
				}
				f.background(f.relay.Run)
				time.Sleep(settle)
				before, began := s.cpuTime(), time.Now()
				time.Sleep(window)
				share := 100 * (s.cpuTime() - before).Seconds() / time.Since(began).Seconds()
				stored := f.stored()
				f.commit(job(""))
				committed := time.Now()
				f.await("a new row is relayed", func() bool { return f.stored() > stored })
				t.Logf("%s, %d rows: %.2f %% of a core; a new row takes %v", t.Name(), rows, share, time.Since(committed).Round(time.Millisecond))
				f.equal("errors of the relay", f.relay.Info().Errors, int64(0))
				if judged && share >= 3 {
					t.Errorf("the database takes %.2f %% of a core, want under 3 %%", share)
				}
			})
		}
	})
}

// cpuTime returns the time of the server's process and its children, also of those that have ended.
func (s *server) cpuTime() (sum time.Duration) {
	pid := strconv.Itoa(s.PID())
	for _, path := range must(filepath.Glob("/proc/[0-9]*/stat")) {
		text, _ := os.ReadFile(path) // a process can end meanwhile
		fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
		if len(fields) > 14 && (fields[1] == pid || path == "/proc/"+pid+"/stat") {
			for _, ticks := range fields[11:15] {
				sum += time.Duration(must(strconv.Atoi(ticks))) * 10 * time.Millisecond
			}
		}
	}
	return sum
}
