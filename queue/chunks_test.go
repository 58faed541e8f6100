package queue

import (
	"github.com/kelpiehq/kelpie/internal/store"

	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// 1,203 jobs of which one is refused before it is sent and one has the id of
// another. They fly as three or more, the first of them without delay. The answer to
// the second flight is harmed.
func TestAHarmedFlightOfManyIsTheAffairOfItsJobsAlone(t *testing.T) {
	for name, tt := range map[string]struct {
		harm     harm
		patience time.Duration // 1 ns: no repeat
		unknown  bool          // the outcome of the second flight
		lost     bool          // its jobs never came
	}{
		"its answer is lost once, and asked for again": {loseReply, 30 * time.Second, false, false},
		"it is lost on the way, and sent again":        {loseAll, 30 * time.Second, false, false},
		"its answer is lost for good":                  {loseReply, time.Nanosecond, true, false},
		"it is lost for good":                          {loseAll, time.Nanosecond, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				s.ok(s.rdb.ScriptLoad(s.ctx, store.EnqueueScript.Text()).Err()) // Script.Load would keep the hash of what the tap sends
				c, _ := s.through(Options{Patience: tt.patience}, nil, on("evalsha", tt.harm, 2))
				var all []Request
				for i := range 1203 {
					all = append(all, Request{Kind: "k", JobOptions: JobOptions{Queue: q, ID: fmt.Sprintf("%04d", i)}})
				}
				all[3].Kind, all[1150].ID = "no kind", all[2].ID
				first, last, unknown := -1, -1, 0
				for i, r := range c.EnqueueMany(s.ctx, all) {
					want := map[int]error{3: ErrBadInput, 1150: ErrExists}[i]
					if errors.Is(r.Err, ErrUnknown) {
						if first < 0 {
							first = i
						}
						last, unknown = i, unknown+1
						continue
					}
					if r.ID != all[i].ID || !errors.Is(r.Err, want) || want == nil && r.Err != nil {
						t.Fatalf("result %d: %+v, want error %v", i, r, want)
					}
				}
				if tt.unknown != (unknown > 0) || unknown > 0 && (first < chunkItems || last-first+1 != unknown || unknown > sender.MaxJobs) {
					t.Errorf("%d jobs from %d to %d are unknown, want those of the second flight: %v", unknown, first, last, tt.unknown)
				}
				if there := 1201; tt.lost {
					s.wantJobs(there - unknown)
				} else {
					s.wantJobs(there)
				}
			})
		})
	}
}

// The first job of a stream flies alone, and its answer is held until 999 are
// read: 500 of them fly next, and the answer to these is lost.
func TestAHarmedFlightOfAStreamIsTheAffairOfItsJobsAlone(t *testing.T) {
	for name, tt := range map[string]struct {
		patience time.Duration
		unknown  bool
	}{
		"its answer is lost once, and asked for again": {30 * time.Second, false},
		"its answer is lost for good":                  {time.Nanosecond, true},
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				s.ok(s.rdb.ScriptLoad(s.ctx, store.EnqueueScript.Text()).Err()) // Script.Load would keep the hash of what the tap sends
				c, p := s.through(Options{Patience: tt.patience}, nil, func(command string, n int) harm {
					if command != "evalsha" || n > 2 {
						return pass
					}
					return []harm{holdReply, loseReply}[n-1]
				})
				source := func(yield func(Request) bool) {
					for r := range numbered(1100, JobOptions{Queue: q}) {
						if r.ID == "1" {
							within(t, "the first command", p.executed)
						}
						if r.ID == "998" {
							p.letGo()
						}
						if !yield(r) {
							return
						}
					}
				}
				for i, r := range c.EnqueueAll(s.ctx, source) {
					if unknown := tt.unknown && i >= 1 && i <= 500; unknown != errors.Is(r.Err, ErrUnknown) || !unknown && r.Err != nil {
						t.Fatalf("result %d: %+v, want unknown: %v", i, r, unknown)
					}
				}
				s.wantJobs(1100)
			})
		})
	}
}

// wantJobs fails unless so many jobs wait, those with numbers as ids in their order.
func (s *space) wantJobs(want int) {
	s.t.Helper()
	ids := strings.Fields(s.waiting())
	if n := s.conserved(); n != want || len(ids) != want {
		s.t.Errorf("%d jobs are there and %d wait, want %d", n, len(ids), want)
	}
	last := -1
	for _, id := range ids {
		var n int
		if _, err := fmt.Sscanf(id, "%d", &n); err != nil || n <= last {
			s.t.Fatalf("job %s waits behind job %d", id, last)
		}
		last = n
	}
}

// A caller leaves while its command is under way with that of another, and uses
// its buffer for something else. Then the flight is repeated.
func TestAPayloadIsTheCallersAgainOnceEnqueueReturns(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.ok(s.rdb.ScriptLoad(s.ctx, store.EnqueueScript.Text()).Err()) // Script.Load would keep the hash of what the tap sends
		left, changed := make(chan string, 1), make(chan struct{})
		c, p := s.through(Options{Patience: 10 * time.Second}, nil, func(command string, n int) harm {
			switch {
			case command == "evalsha" && n == 1:
				return holdReply
			case command == "evalsha" && n == 2:
				left <- command
				return loseAll
			case command == "evalsha" && n == 3:
				<-changed
			}
			return pass
		})
		results := make(chan error, 3)
		send := func(ctx context.Context, id string, payload []byte) {
			_, err := c.Enqueue(ctx, Request{Kind: "k", Payload: payload, JobOptions: JobOptions{Queue: q, ID: id}})
			results <- err
		}
		go send(s.ctx, "first", nil)
		within(t, "the first command", p.executed)
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		buffer := []byte("as it was")
		go send(ctx, "leaves", buffer)
		go send(s.ctx, "stays", []byte("stays"))
		awaitQueuedCommands(c, q, 2)
		p.letGo()
		s.ok(within(t, "the first caller", results))
		within(t, "the flight of both", left)
		cancel()
		if err := within(t, "the caller that leaves", results); !errors.Is(err, ErrUnknown) {
			t.Errorf("it left: %v", err)
		}
		copy(buffer, "changed")
		close(changed)
		s.ok(within(t, "the caller that stays", results))
		if r := s.record("leaves"); string(r.Payload) != "as it was" {
			t.Errorf("the payload that is stored is %q", r.Payload)
		}
	})
}

func TestASourceMayUseOneBufferForAllPayloads(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		buffer := make([]byte, 0, 8)
		source := func(yield func(Request) bool) {
			for r := range numbered(700, JobOptions{Queue: q}) {
				r.Payload = append(buffer[:0], r.ID...)
				if !yield(r) {
					return
				}
			}
		}
		for _, r := range s.c.EnqueueAll(s.ctx, source) {
			s.ok(r.Err)
		}
		for i := 0; i < 700; i += 7 {
			if r := s.record(fmt.Sprint(i)); string(r.Payload) != r.ID {
				t.Fatalf("job %s has payload %q", r.ID, r.Payload)
			}
		}
	})
}

// A command that was used before has nothing left of its last job.
func TestAJobHasNothingOfTheOneBefore(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for i := range 20 {
			s.add(JobOptions{ID: fmt.Sprint(i), Delay: time.Hour, Priority: Priority(9), Retention: time.Hour, MaxAttempts: 7, Timeout: time.Minute})
			id, err := s.c.Enqueue(s.ctx, Request{Kind: "other", JobOptions: JobOptions{Queue: q}})
			s.ok(err)
			r := s.record(id)
			if r.State != Waiting || r.Kind != "other" || r.Priority != DefaultPriority || r.MaxAttempts != DefaultMaxAttempts ||
				r.Timeout != DefaultTimeout || r.Retention != 0 || len(r.Payload) != 0 {
				t.Fatalf("it has %+v", r)
			}
		}
	})
}
