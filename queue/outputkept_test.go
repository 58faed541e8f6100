package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// writing returns a handler that writes a text and succeeds.
func writing(text string) jobrun.Handler {
	return func(_ context.Context, c *jobrun.Claim) error {
		fmt.Fprint(c.Output(), text)
		return nil
	}
}

// follow returns all text of Client.Output, and its error.
func (s *space) follow(id string) (text string, last error) {
	for part, err := range s.c.Output(s.ctx, id) {
		text, last = text+part.Text, err
	}
	return text, last
}

func TestAJobThatEndsWithOutputStaysForAMinute(t *testing.T) {
	for name, tt := range map[string]struct {
		o           JobOptions
		isCancelled bool
		wantErr     error
	}{
		"without a retention":    {},
		"with a short retention": {o: JobOptions{Retention: time.Second}},
		"with a chosen id":       {o: JobOptions{ID: "chosen"}},
		"cancelled as it runs":   {isCancelled: true, wantErr: ErrCancelled},
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				id, n, epoch := s.add(tt.o), s.session("n-1"), s.epoch("n-1")
				c := s.one(n)
				if tt.isCancelled {
					_, err := s.c.Cancel(s.ctx, q, id)
					s.ok(err)
				}
				s.settle(n, run(c, writing("17 rows")))
				s.pass(jobdata.KeepOutputFor - time.Millisecond)
				s.trim(epoch)
				s.trimOutput()
				if text, err := s.follow(id); text != "17 rows" || !errors.Is(err, tt.wantErr) {
					t.Errorf("the follower got %q, %v", text, err)
				}
				if r := s.record(id); !r.FinishedAt.Equal(noon) || r.Forgotten != (tt.o.Retention == 0) {
					t.Errorf("the job is %+v", r)
				}
				s.conserved()

				s.pass(time.Millisecond)
				s.trim(epoch)
				s.trimOutput()
				if text, err := s.follow(id); text != "" || !errors.Is(err, ErrNoJob) {
					t.Errorf("after the minute, a follower got %q, %v", text, err)
				}
				s.wantNoKeys("after the minute", "output", "texts")
				if tt.o.ID == "" {
					s.wantNoKeys("after the minute", "jobs", "lines", "completed", "cancelled")
				}
			})
		})
	}
}

func TestAJobWithoutOutputIsDeletedAtOnceBesideOthersThatHaveSome(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		loud, silent, n := s.add(JobOptions{}), s.add(JobOptions{}), s.session("n-1")
		claims := s.claim(n, 2)
		s.settle(n, run(claims[0], writing("text")), run(claims[1], writing("")))
		if _, err := s.follow(silent); !errors.Is(err, ErrNoJob) {
			t.Errorf("the silent job: %v", err)
		}
		if _, err := s.c.Wait(s.ctx, q, loud); !errors.Is(err, ErrNoJob) { // it would look like a job without a result
			t.Errorf("a wait for the job with output: %v", err)
		}
	})
}

func TestTheTextOfAFailedAttemptIsNotTakenForTheLastOne(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n := s.add(JobOptions{ID: "chosen"}), s.session("n-1")
		first := s.one(n)
		s.write(first, 0, "it broke")
		s.settle(n, first.Released())
		s.settle(n, s.one(n).Settle("n", nil))
		if text, err := s.follow(id); text != "" || !errors.Is(err, ErrNoJob) {
			t.Errorf("the follower got %q, %v", text, err)
		}
	})
}

// roomSpace is a space on its own server, so that a test can set how full that server is.
type roomSpace struct {
	*space
	memory *memory
	n      *jobrun.Session
}

func newRoomSpace(t *testing.T) roomSpace {
	t.Parallel()
	m := newMemory(t)
	s := newSpace(t, m.s.Client(t), "redis-server", nil)
	return roomSpace{s, m, s.session("n-1")}
}

// end runs a job that writes 50 kB.
func (s roomSpace) end(o JobOptions, err error) (id string) {
	id = s.add(o)
	s.finishNext(err)
	return id
}

func (s roomSpace) finishNext(err error) {
	c := s.one(s.n)
	s.write(c, 0, strings.Repeat("x", 50_000))
	c.Output()
	s.ok(c.Result("done"))
	s.settle(s.n, c.Settle("n", err))
}

// fill sets maxmemory so that Redis uses this share of it.
func (s roomSpace) fill(share float64) {
	s.ok(s.rdb.ConfigSet(s.ctx, "maxmemory", fmt.Sprint(int64(float64(s.memory.used())/share))).Err())
}

// makeRoom returns how many outputs it has deleted.
func (s roomSpace) makeRoom() (deleted int) {
	for range 100 {
		got, err := s.c.store.TrimOutput(s.ctx, q, s.now.AddDate(1, 0, 0).UnixMilli())
		s.ok(err)
		deleted += got.Deleted
		if canDelete := got.IsShort && got.First > 0; !got.More && !canDelete {
			return deleted
		}
	}
	s.t.Fatal("making room does not come to an end")
	return deleted
}

func TestTheOutputThatExpiresFirstMakesRoom(t *testing.T) {
	s := newRoomSpace(t)
	var latestFirst []string
	for hours := 40; hours > 0; hours-- {
		latestFirst = append(latestFirst, s.end(JobOptions{Retention: time.Duration(hours) * time.Hour}, nil))
	}
	s.pass(jobdata.KeepOutputFor)
	s.trimOutput()
	s.fill(0.47)
	if n := s.makeRoom(); n > 0 {
		t.Fatalf("%d outputs were deleted while Redis had room", n)
	}
	s.fill(0.6)
	deleted := s.makeRoom()
	if deleted < 5 || deleted > 25 {
		t.Fatalf("%d of 40 outputs were deleted to free a sixth of the used memory", deleted)
	}
	for i, id := range latestFirst {
		want := strings.Repeat("x", 50_000) + "\n"
		if i >= len(latestFirst)-deleted {
			want = "[49 KiB of output deleted to make room in Redis]\n"
		}
		s.wantText(id, want)
		if result := string(s.record(id).Result); result != `"done"` {
			t.Errorf("job %d has the result %q", i, result)
		}
	}
	for part, err := range s.c.Output(s.ctx, latestFirst[39]) {
		if part != (OutputPart{Skipped: 50_000, Deleted: true}) || err != nil {
			t.Errorf("a reader gets %+v, %v", part, err)
		}
	}
	s.pass(41 * time.Hour)
	s.trim(s.epoch("n-1"))
	s.trimOutput()
	s.wantNoKeys("after all retentions", "output", "texts")
}

func TestAFullRedisKeepsTheOutputThatSomebodyNeeds(t *testing.T) {
	s := newRoomSpace(t)
	week := JobOptions{Retention: 7 * 24 * time.Hour}
	old, ofOldNode, dead := s.end(week, nil), s.end(week, nil), s.end(week, Discard(errBroke))
	s.ok(s.rdb.ZRem(s.ctx, s.key("texts"), ofOldNode).Err()) // a node of release 1.8 lists no job there
	s.ok(s.c.SetSchedule(s.ctx, Schedule{Name: "nightly", Cron: "@yearly", Job: Request{Kind: "k", JobOptions: JobOptions{Queue: q}}}))
	listedRun, err := s.c.RunSchedule(s.ctx, "nightly")
	s.ok(err)
	s.finishNext(nil)
	s.pass(2 * jobdata.KeepOutputFor)
	young := s.end(week, nil)
	s.add(week)
	running := s.one(s.n)
	s.write(running, 0, "so far")
	s.pass(jobdata.KeepOutputFor - time.Millisecond)

	s.fill(1.5)
	s.makeRoom()
	for id, want := range map[string]bool{old: true, ofOldNode: true, dead: false, listedRun: false, young: false, running.ID: false} {
		if got := s.text(id).IsDeleted; got != want {
			t.Errorf("the output of %+v is deleted: %v", s.record(id), got)
		}
	}
}

func TestNoOutputIsDeletedIfTheMemoryIsUnknown(t *testing.T) {
	s := newRoomSpace(t)
	s.end(JobOptions{Retention: time.Hour}, nil)
	s.pass(2 * jobdata.KeepOutputFor)
	s.fill(0.9)
	s.ok(s.rdb.Do(s.ctx, "ACL", "SETUSER", "default", "-info").Err())
	if n := s.makeRoom(); n > 0 {
		t.Errorf("%d outputs were deleted", n)
	}
}
