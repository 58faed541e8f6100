package queue

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// numbered yields n jobs of queue q, with ids "0", "1", ...
func numbered(n int, o JobOptions) iter.Seq[Request] {
	return func(yield func(Request) bool) {
		for i := range n {
			o.ID = fmt.Sprint(i)
			if !yield(Request{Kind: "k", JobOptions: o}) {
				return
			}
		}
	}
}

func TestResultsOfAStreamStandInItsOrder(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.add(JobOptions{ID: "7"})
		source := func(yield func(Request) bool) {
			for r := range numbered(3000, JobOptions{Queue: q}) {
				switch r.ID {
				case "8":
					r.Kind = "no kind"
				case "9":
					r.Queue = "other"
				case "10":
					r.ID = "11" // which comes again
				}
				if !yield(r) {
					return
				}
			}
		}
		next := 0
		for i, r := range s.c.EnqueueAll(s.ctx, source) {
			var want error
			switch i {
			case 7, 11:
				want = ErrExists
			case 8:
				want = ErrBadInput
			}
			if i != next || !errors.Is(r.Err, want) || want == nil && (r.Err != nil || i != 10 && r.ID != fmt.Sprint(i)) {
				t.Fatalf("result %d is %d: %+v, want error %v", next, i, r, want)
			}
			next++
		}
		if next != 3000 {
			t.Errorf("%d results, want 3000", next)
		}
		ids := strings.Fields(s.waiting())
		if len(ids) != 2997 || !slices.Equal(ids[:9], strings.Fields("7 0 1 2 3 4 5 6 11")) || ids[2996] != "2999" {
			t.Errorf("%d jobs wait, the first %v: want 2997 in the order of the source", len(ids), ids[:min(len(ids), 12)])
		}
	})
}

// Who pipes one job a minute into it has each stored at once.
func TestASlowSourceHoldsBackNoJob(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		stored := func() int64 { return int64(len(s.members("waiting"))) }
		source := func(yield func(Request) bool) {
			for i := range 5 {
				if !yield(Request{Kind: "k", JobOptions: JobOptions{Queue: q}}) {
					return
				}
				awaitIdleSenders(s.c)
				if n := stored(); n != int64(i+1) {
					t.Errorf("%d jobs are stored before the next one is asked for, want %d", n, i+1)
				}
			}
		}
		for _, r := range s.c.EnqueueAll(s.ctx, source) {
			s.ok(r.Err)
		}
	})
}

// Replies are lost until patience ends: who is unknown says so, the jobs before
// and behind it are right.
func TestAnUnknownFlightOfAStreamIsUnknownForItsJobsAlone(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		var lose atomic.Bool
		c, _ := s.through(Options{Patience: 50 * time.Millisecond}, nil, func(command string, _ int) harm {
			if command == "evalsha" && lose.Load() {
				return loseReply
			}
			return pass
		})
		source := func(yield func(Request) bool) {
			for r := range numbered(30, JobOptions{Queue: q}) {
				lose.Store(len(r.ID) > 1 && r.ID < "20")
				if !yield(r) {
					return
				}
				awaitIdleSenders(c) // each in a flight of its own
			}
		}
		for i, r := range c.EnqueueAll(s.ctx, source) {
			if unknown := i >= 10 && i < 20; unknown != errors.Is(r.Err, ErrUnknown) || !unknown && r.Err != nil {
				t.Errorf("job %d: %v, want unknown: %v", i, r.Err, unknown)
			}
		}
		if n := s.conserved(); n != 30 {
			t.Errorf("%d jobs are there, want 30: those that are unknown were stored", n)
		}
	})
}

func TestBreakEndsTheReadingOfAStream(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		read := 0
		source := func(yield func(Request) bool) {
			for r := range numbered(1_000_000, JobOptions{Queue: q}) {
				if read++; !yield(r) {
					return
				}
			}
		}
		for i, r := range s.c.EnqueueAll(s.ctx, source) {
			s.ok(r.Err)
			if i == 99 {
				break
			}
		}
		if read > 100+streamItems {
			t.Errorf("%d jobs were read, want at most %d ahead of the 100 that were told", read, streamItems)
		}
		s.ok(s.c.Close()) // nothing is under way behind it
		if n := s.conserved(); n < 100 || n > read {
			t.Errorf("%d jobs are stored, %d were read and 100 told", n, read)
		}
	})
}

func TestTheEndOfTheContextEndsAStream(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		ctx, cancel := context.WithCancel(s.ctx)
		read := 0
		source := func(yield func(Request) bool) {
			for r := range numbered(100, JobOptions{Queue: q}) {
				if read++; !yield(r) {
					return
				}
				if read == 10 {
					cancel()
				}
			}
		}
		var last Result
		stored := 0
		for _, r := range s.c.EnqueueAll(ctx, source) {
			if last = r; r.Err == nil {
				stored++
			}
		}
		if read != 11 || !errors.Is(last.Err, context.Canceled) || IsUnknown(last.Err) {
			t.Errorf("%d jobs were read, the last result is %v: want 11, the last one never sent", read, last.Err)
		}
		s.adds("last") // it waits for a batch that may still be in flight
		if there := s.conserved() - 1; stored > 10 || there < stored {
			t.Errorf("%d results without error, %d jobs there", stored, there)
		}
	})
}

func TestAnInputThatCannotBeEncodedIsNoErrorOfTheOthers(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		kind := Define[any]("k", JobOptions{Queue: q})
		for i, r := range kind.EnqueueAll(s.ctx, s.c, slices.Values([]any{1, func() {}, "x"})) {
			if bad := i == 1; bad != errors.Is(r.Err, ErrBadInput) || !bad && r.Err != nil {
				t.Errorf("input %d: %v", i, r.Err)
			}
		}
		if n := s.conserved(); n != 2 {
			t.Errorf("%d jobs, want 2", n)
		}
	})
}

// 50,000 jobs, a million with KELPIE_TEST_LONG=1, take no more memory than the
// read-ahead does.
func TestAStreamOfAnyLengthNeedsBoundedMemory(t *testing.T) {
	testkit.Gate(t)
	jobs := 50_000
	if os.Getenv("KELPIE_TEST_LONG") != "" {
		jobs = 1_000_000
	}
	server := redistest.Dedicated(t)
	c, err := New(server.Client(t), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	payload := []byte(strings.Repeat("x", 200))
	source := func(yield func(Request) bool) {
		for range jobs {
			if !yield(Request{Kind: "k", Payload: payload}) {
				return
			}
		}
	}
	before, most, began := heap(), uint64(0), time.Now()
	for i, r := range c.EnqueueAll(t.Context(), source) {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		if i%(jobs/10) == 0 {
			most = max(most, heap())
		}
	}
	grown := int64(most) - int64(before)
	t.Logf("%d jobs in %v, the heap grew by %d KiB", jobs, time.Since(began).Round(time.Millisecond), grown>>10)
	if grown > 16<<20 {
		t.Errorf("the heap grew by %d KiB, want at most 16 MiB", grown>>10)
	}
	if q, err := c.Queue(t.Context(), DefaultQueue); err != nil || q.Waiting != int64(jobs) {
		t.Errorf("%d jobs wait, %v", q.Waiting, err)
	}
}
