package queue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// write sends a piece of the output of an attempt, and returns the answer.
func (s *space) write(c *jobrun.Claim, offset int, text string) store.Ack {
	s.t.Helper()
	piece := joboutput.Piece{Offset: int64(offset), Text: []byte(text)}
	acks, err := s.c.store.WriteOutput(s.ctx, q, []store.OutputWrite{{ID: c.ID, Token: c.Token(), Piece: piece}})
	s.ok(err)
	return acks[0]
}

func (s *space) text(id string) store.OutputText {
	s.t.Helper()
	out, err := s.c.store.ReadOutput(s.ctx, q, id, store.OutputQuery{})
	s.ok(err)
	return out
}

func (s *space) wantText(id, want string) {
	s.t.Helper()
	if got := s.text(id).Displayed(); got != want {
		s.t.Errorf("the output is %.200q, want %.200q", got, want)
	}
}

// trimOutput does what the sweeper does with output while Redis has room.
func (s *space) trimOutput() {
	s.t.Helper()
	for more := true; more; {
		got, err := s.c.store.TrimOutput(s.ctx, q, 0)
		s.ok(err)
		more = got.More
	}
}

// run runs a handler as a node does, and returns its result.
func run(c *jobrun.Claim, h jobrun.Handler) (result *jobrun.Result) {
	c.Run(context.Background(), h, func(err error) { result = c.Settle("n", err) })
	return result
}

func TestOutputSurvivesFloodsAndLostRepeatedAndLateCalls(t *testing.T) {
	testkit.Gate(t)
	onRedis(t, func(t *testing.T, s *space) {
		n, all := s.session("n-1"), strings.Repeat("0123456789ä€😀\n", 60_000)
		for seed := range uint64(30) {
			r := rand.New(rand.NewPCG(seed, 2))
			id := s.add(JobOptions{})
			c := s.one(n)
			size, firstLoss, lastLoss := 0, len(all), 0
			for range 1 + r.IntN(25) {
				from := size
				switch r.IntN(8) {
				case 0: // the call before it was lost
					from += r.IntN(3000)
				case 1, 2: // a repeat, or a late call
					from = r.IntN(size + 1)
				}
				from = min(from, len(all))
				from = len(all) - len(joboutput.FromCharacter([]byte(all[from:])))
				text := string(joboutput.WholeCharacters([]byte(all[from:min(len(all), from+r.IntN([]int{20, 2500, 150_000}[r.IntN(3)]))])))
				if text == "" { // no writer sends that
					continue
				}
				if from > size {
					firstLoss, lastLoss = min(firstLoss, size), from
				}
				s.write(c, from, text)
				size = max(size, from+len(text))
				s.wantEnds(id, all[:size], firstLoss, lastLoss)
			}
			s.settle(n, run(c, func(_ context.Context, c *jobrun.Claim) error { c.Output(); return nil }))
			s.pass(jobdata.KeepOutputFor)
			s.trimOutput()
			s.wantNoKeys(fmt.Sprint("seed ", seed), "output")
		}
	})
}

// wantEnds checks that a job has all of a text that it may keep, and no block beside that.
func (s *space) wantEnds(id, text string, firstLoss, lastLoss int) {
	s.t.Helper()
	head, tail := len(text), len(text)
	if lastLoss > 0 || len(text) > joboutput.HeadSize+joboutput.TailSize {
		head, tail = min(firstLoss, joboutput.HeadSize), max(lastLoss, len(text)-joboutput.TailSize)
	}
	want := string(joboutput.WholeCharacters([]byte(text[:head]))) + string(joboutput.FromCharacter([]byte(text[tail:])))
	var got string
	var at store.OutputQuery
	for _, p := range s.text(id).Pieces {
		if string(p.Text) != text[p.Offset:p.End()] {
			s.t.Fatalf("the piece at %d is wrong", p.Offset)
		}
		got, at.From = got+string(p.Text), p.End()
	}
	if fields := s.rdb.HLen(s.ctx, s.key("output")).Val(); got != want || int(at.From) != len(text) || int(fields) > len(want)/1000+5 {
		s.t.Fatalf("%d bytes up to %d in %d fields, want %d bytes up to %d", len(got), at.From, fields, len(want), len(text))
	}
}

func TestReadersSeeOnlyTheNewestAttempt(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, a, b := s.add(JobOptions{Await: true}), s.session("a-1"), s.session("b-1")
		old := s.one(a)
		s.write(old, 0, strings.Repeat("old ", 600))
		var at store.OutputQuery
		s.text(id).Parts(&at)
		s.reclaim(s.epoch("b-1"), "a-1")
		current := s.one(b)
		s.wantText(id, "")
		if ack := s.write(old, 2400, "late"); ack != store.AckStale {
			t.Errorf("the old token got %c", ack)
		}
		s.write(current, 0, "new")
		out, err := s.c.store.ReadOutput(s.ctx, q, id, at)
		if got := fmt.Sprint(out.Parts(&at), err); got != "[{new 0 true false}] <nil>" {
			t.Errorf("the follower got %s", got)
		}
		if n := s.rdb.HLen(s.ctx, s.key("output")).Val(); n != 2 {
			t.Errorf("%d fields", n)
		}
		s.settle(b, current.Released())
		s.settle(b, s.one(b).Settle("b", nil))
		s.wantText(id, "") // the last attempt has written nothing
	})
}

func TestNoBlockOutlivesItsJob(t *testing.T) {
	fail := func(s *space, n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", Discard(errBroke))) }
	complete := func(s *space, n *jobrun.Session, c *jobrun.Claim) {
		c.MarkReported() // as for each job of a pull worker
		s.settle(n, c.Settle("n", nil))
	}
	completeAndWait := func(s *space, n *jobrun.Session, c *jobrun.Claim) {
		complete(s, n, c)
		s.pass(jobdata.KeepOutputFor)
		s.trimOutput()
	}
	for name, tt := range map[string]struct {
		o   JobOptions
		end func(*space, *jobrun.Session, *jobrun.Claim)
	}{
		"it has no retention": {end: completeAndWait},
		"only its id stays":   {JobOptions{ID: "chosen"}, completeAndWait},
		"its retention ends": {JobOptions{Retention: time.Hour}, func(s *space, n *jobrun.Session, c *jobrun.Claim) {
			complete(s, n, c)
			s.wantText(c.ID, strings.Repeat("x", 2500)+"\n")
			s.pass(2 * time.Hour)
			s.trim(s.epoch("n-1"))
		}},
		"it is removed": {end: func(s *space, n *jobrun.Session, c *jobrun.Claim) {
			fail(s, n, c)
			_, err := s.c.Remove(s.ctx, q, c.ID, false)
			s.ok(err)
		}},
		"it is purged": {end: func(s *space, n *jobrun.Session, c *jobrun.Claim) {
			fail(s, n, c)
			s.finalProgress(s.c.RemoveAll(s.ctx, q, Dead, Filter{}, false))
		}},
		"it moves to another queue": {end: func(s *space, n *jobrun.Session, c *jobrun.Claim) {
			fail(s, n, c)
			s.edit(c.ID, Edit{Queue: otherQueue})
		}},
		"an older release removes it": {end: func(s *space, _ *jobrun.Session, c *jobrun.Claim) {
			s.deleteAsOldNode(c.ID)
			s.trim(s.epoch("n-1"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				s.add(tt.o)
				n := s.session("n-1")
				c := s.one(n)
				s.write(c, 0, strings.Repeat("x", 2500))
				tt.end(s, n, c)
				s.trimOutput()
				s.wantNoKeys(name, "output", "texts")
			})
		})
	}
}

func TestOneCallDeletesABoundedNumberOfBlocks(t *testing.T) {
	testkit.Gate(t)
	onRedis(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.addMany(50, JobOptions{})
		for _, c := range s.claim(n, 50) {
			s.write(c, 0, strings.Repeat("x", 256_000))
			s.settle(n, c.Settle("n", Discard(errBroke)))
		}
		s.finalProgress(s.c.RemoveAll(s.ctx, q, Dead, Filter{}, false))
		if left := s.rdb.HLen(s.ctx, s.key("output")).Val(); left < 7000 {
			t.Errorf("the purge has left %d of 12,850 fields", left)
		}
		for range 10 {
			s.trim(s.epoch("n-1"))
			s.ok(s.rdb.Del(s.ctx, s.c.store.SweeperKey()).Err())
		}
		s.wantNoKeys("after some trims", "output")
	})
}

func TestAFollowerGetsTheLastWordsAndTheEndOfTheJob(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n := s.add(JobOptions{Await: true}), s.session("n-1")
		seen, ended := make(chan string, 10), make(chan error, 1)
		go func() {
			var last error
			for part, err := range s.c.Output(s.ctx, id) {
				last = err
				if err == nil {
					seen <- part.Text
				}
			}
			ended <- last
		}()
		s.settle(n, run(s.one(n), func(_ context.Context, c *jobrun.Claim) error {
			fmt.Fprint(c.Output(), "first")
			if got := <-seen; got != "first" {
				t.Errorf("got %q while the job ran", got)
			}
			fmt.Fprint(c.Output(), " last\xe2")
			return Discard(errBroke)
		}))
		if err := <-ended; !errors.Is(err, ErrDead) || !strings.Contains(err.Error(), errBroke.Error()) || len(seen) != 1 || <-seen != " last\ufffd" {
			t.Errorf("the loop has ended with %v", err)
		}
	})
}

func TestAFloodLeavesBothEndsAndTheRightCount(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		id, n := s.add(JobOptions{Await: true}), s.session("n-1")
		chunk := bytes.Repeat([]byte("a line of the middle\n"), 50_000)[:1_000_000]
		s.settle(n, run(s.one(n), func(_ context.Context, c *jobrun.Claim) error {
			fmt.Fprint(c.Output(), "start")
			for range 100 {
				_, _ = c.Output().Write(chunk)
			}
			fmt.Fprint(c.Output(), "end")
			return nil
		}))
		parts := s.text(id).Parts(&store.OutputQuery{})
		if len(parts) != 2 || !strings.HasPrefix(parts[0].Text, "start") || !strings.HasSuffix(parts[1].Text, "end") || parts[1].Skipped != 100_000_008-256_000 {
			t.Errorf("%d parts; the last skips %d bytes", len(parts), parts[len(parts)-1].Skipped)
		}
	})
}

func TestOutputNeverTakesTheRoomOfJobs(t *testing.T) {
	m := newMemory(t)
	ctx, rdb := t.Context(), m.s.Client(t)
	n, err := jobrun.NewSession(m.c.store, "n-1")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		share float64
		want  string // the sizes of the parts, each with what it skips
	}{{0.1, "64000+0 192000+44000 "}, {0.45, "4000+0 4000+292000 "}, {0.65, "0+300000 "}, {1.5, "0+300000 "}} {
		rdb.ConfigSet(ctx, "maxmemory", "0")
		id, _ := m.c.Enqueue(ctx, Request{Kind: "k", JobOptions: JobOptions{Await: true}})
		got, err := n.Fetch(ctx, DefaultQueue, jobrun.Fetch{Want: 1})
		if err != nil {
			t.Fatal(err)
		}
		rdb.ConfigSet(ctx, "maxmemory", fmt.Sprint(int64(float64(m.used())/tt.share)))
		result := run(got.Claims[0], func(_ context.Context, c *jobrun.Claim) error {
			fmt.Fprint(c.Output(), strings.Repeat("x", 300_000))
			return c.Result([]byte("done"))
		})
		if _, err := n.Fetch(ctx, DefaultQueue, jobrun.Fetch{Settle: []*jobrun.Result{result}}); err != nil {
			t.Fatal(err)
		}
		sizes := ""
		for part, err := range m.c.Output(ctx, id) {
			if err != nil {
				t.Fatal(err)
			}
			sizes += fmt.Sprintf("%d+%d ", len(part.Text), part.Skipped)
		}
		if r, _ := m.c.Job(ctx, DefaultQueue, id); sizes != tt.want || string(r.Result) != "done" || len(r.Log) > 0 {
			t.Errorf("at %v of the memory: %q, want %q; result %q, log %q", tt.share, sizes, tt.want, r.Result, r.Log)
		}
	}
}

func TestALostEndOfTheOutputIsInTheLog(t *testing.T) {
	server := redistest.Dedicated(t)
	c, err := New(server.Client(t), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = c.Enqueue(t.Context(), Request{Kind: "k"})
	n, _ := jobrun.NewSession(c.store, "n-1")
	got, err := n.Fetch(t.Context(), DefaultQueue, jobrun.Fetch{Want: 1})
	if err != nil {
		t.Fatal(err)
	}
	server.Client(t).Set(t.Context(), c.store.Keys.Of(DefaultQueue, "output"), "no hash", 0)
	stopped, stop := context.WithCancel(t.Context())
	stop() // so that the wait is short
	got.Claims[0].Run(stopped, func(_ context.Context, c *jobrun.Claim) error {
		_, err := fmt.Fprint(c.Output(), "text")
		return err
	}, func(err error) {
		if _, _, log := jobrun.OutputOf(got.Claims[0]); err != nil || len(log) != 1 || !strings.Contains(log[0], "could not be stored") {
			t.Errorf("%v, log %q", err, log)
		}
	})
}
