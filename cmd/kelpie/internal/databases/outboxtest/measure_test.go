package outboxtest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

// judged gives the measurements their full size, and compares them with their limits.
var judged = os.Getenv("KELPIE_TEST_TIMES") != ""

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
	began, relay := time.Now(), f.startRelay(newGroup(f.T), program, "relay", url)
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
