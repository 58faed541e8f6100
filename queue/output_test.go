package queue

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// speak gives an attempt the same text as progress, log line and result, and reports it.
func (s *space) speak(c *jobrun.Claim, text string) *jobrun.Claim {
	s.t.Helper()
	c.Progress(0.4, text)
	c.Log(text)
	s.ok(c.Result([]byte(text)))
	s.ok(jobrun.ReportClaims(s.ctx, s.c.store, q, []*jobrun.Claim{c}))
	return c
}

// wantOutput compares result, progress and log of a job.
func (s *space) wantOutput(id, want string) {
	s.t.Helper()
	r := s.record(id)
	if got := fmt.Sprintf("%s|%v|%s", r.Result, r.Progress, strings.Join(r.Log, ",")); got != want {
		s.t.Errorf("output is %q, want %q", got, want)
	}
}

func (s *space) wantNoKeys(when string, names ...string) {
	s.t.Helper()
	for _, name := range names {
		if s.rdb.Exists(s.ctx, s.key(name)).Val() != 0 {
			s.t.Errorf("%s: %s is left: %s", when, name, s.dump(s.key(name)))
		}
	}
}

func TestOutputOfAReplacedWorkerIsRefused(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, a, b := s.add(JobOptions{Await: true, Unique: "u"}), s.session("a-1"), s.session("b-1")
		old := s.speak(s.one(a), "first")
		s.wantOutput(id, "|&{40 first}|first")
		s.reclaim(s.epoch("b-1"), "a-1")
		current := s.one(b)
		s.wantOutput(id, "|<nil>|first")
		s.speak(current, "second")
		for _, want := range []string{"|&{40 second}|first,second", "second|<nil>|first,second"} {
			s.speak(old, "late").Log("later")
			if got := s.settle(a, old.Settle("a", nil)); got != "S" {
				t.Errorf("the late result got %s", got)
			}
			s.wantOutput(id, want)
			s.settle(b, current.Settle("b", nil))
		}
		if n := s.rdb.XLen(s.ctx, s.key("ends")).Val(); n != 1 {
			t.Errorf("%d ends were announced", n)
		}
		if r := s.record(id); !r.Forgotten || r.PayloadSize != 0 || !r.FinishedAt.Equal(noon) {
			t.Errorf("want the header alone: %+v", r)
		}
		s.wantNoKeys("at the end", "unique", "progress")
	})
}

func TestOutputKeepsItsBytesAndItsLimits(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n := s.add(JobOptions{Retention: time.Hour}), s.session("n-1")
		c := s.one(n)
		c.Progress(math.NaN(), strings.Repeat("ä", 1000))
		s.tap.keep = true
		var want []string
		for i := range 33 {
			want = append(want, fmt.Sprint("a\n\t\"%1 ", i))
			if c.Log(want[i]); i%15 == 0 {
				s.ok(jobrun.ReportClaims(s.ctx, s.c.store, q, []*jobrun.Claim{c}))
				s.tap.again(t, s.rdb, s.tap.last(t, "report"))
			}
		}
		if p := s.record(id).Progress; p.Percent != 0 || len(p.Text) > jobdata.MaxLogLine {
			t.Errorf("progress %v", p)
		}
		for _, bad := range []any{make([]byte, MaxResult+1), math.Inf(1)} {
			if got := c.Settle("n", c.Result(bad)); got.Verb != jobdata.OutcomeDead {
				t.Errorf("a bad %T: %v", bad, got.Verb)
			}
		}
		result := strings.Repeat("\x00\n@\t\xff #+", MaxResult/8)
		s.ok(c.SetResult([]byte(result)))
		s.settle(n, c.Settle("n", nil))
		if r := s.record(id); string(r.Result) != result || !slices.Equal(r.Log, want[13:]) {
			t.Errorf("a result of %d bytes, log %q", len(r.Result), r.Log)
		}
	})
}

func TestOutputGoesWithItsJob(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("s-1")
		remove := func(id string) { _, _ = s.c.Remove(s.ctx, q, id, true) } // the job may be gone
		cancel := func(id string) { _, err := s.c.Cancel(s.ctx, q, id); s.ok(err) }
		for name, end := range map[string]func(*jobrun.Session, *jobrun.Claim){
			"completed": func(n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", nil)) },
			"removed": func(n *jobrun.Session, c *jobrun.Claim) {
				s.settle(n, c.Settle("n", nil))
				remove(c.ID)
			},
			"purged": func(n *jobrun.Session, c *jobrun.Claim) {
				s.settle(n, c.Settle("n", Discard(errBroke)))
				s.wantOutput(c.ID, "|<nil>|text")
				for _, err := range s.c.Purge(s.ctx, q, Dead) {
					s.ok(err)
				}
				s.wantNoKeys("after the purge", "lines")
			},
			"forced":    func(_ *jobrun.Session, c *jobrun.Claim) { remove(c.ID) },
			"cancelled": func(n *jobrun.Session, c *jobrun.Claim) { cancel(c.ID); s.settle(n, c.Settle("n", nil)) },
			"retried":   func(n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", errBroke)); cancel(c.ID) },
			"killed":    func(n *jobrun.Session, c *jobrun.Claim) { cancel(c.ID); s.reclaim(epoch, n.ID()) },
			"old":       func(n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", nil)); s.deleteAsOldNode(c.ID) },
		} {
			for i, o := range []JobOptions{{}, {Await: true}, {ID: name, Retention: time.Minute}} {
				n := s.session(fmt.Sprint(name, "-", i))
				s.add(o)
				end(n, s.speak(s.one(n), "text"))
				if name != "completed" && name != "old" {
					s.wantNoKeys(n.ID(), "results")
				}
			}
			s.pass(AwaitRetention)
			s.trim(epoch)
			s.wantNoKeys(name, "jobs", "results", "progress", "lines")
		}
		if ttl := s.rdb.TTL(s.ctx, s.key("ends")).Val(); ttl <= 0 {
			t.Errorf("ends expires in %v", ttl)
		}
	})
}

// deleteAsOldNode deletes a job from the keys that the first release knows.
func (s *space) deleteAsOldNode(id string) {
	s.ok(errors.Join(s.rdb.HDel(s.ctx, s.key("jobs"), id).Err(), s.rdb.HDel(s.ctx, s.key("active"), id).Err(),
		s.rdb.ZRem(s.ctx, s.key("completed"), id).Err()))
}

func TestOutputIsNotInheritedWithAnID(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		next := func() *jobrun.Claim {
			s.deleteAsOldNode("j")
			s.pass(time.Second)
			s.add(JobOptions{ID: "j", Await: true})
			c := s.one(n)
			s.wantOutput("j", "|<nil>|")
			return c
		}
		s.settle(n, s.speak(next(), "first").Settle("n", nil))
		s.speak(next(), "second")
		s.wantOutput("j", "|&{40 second}|second")
		s.settle(n, next().Settle("n", nil))
		s.wantOutput("j", "|<nil>|")
	})
}

func TestOutputCostsOtherJobsNoKey(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.tap.keep = true
		s.add(JobOptions{ID: "chosen"})
		s.add(JobOptions{})
		n := s.session("n-1")
		got := s.claim(n, 2)
		s.ok(got[1].Result("nobody keeps it"))
		s.settle(n, got[0].Settle("n", nil), got[1].Settle("n", nil))
		if keys := s.tap.last(t, "exchange").keys; len(keys) != len(store.ExchangeScript.Keys) {
			t.Errorf("sent %v", keys)
		}
	})
}

func TestOutputReportsAreHeartbeatsOnAFullRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	s := newSpace(t, server.Client(t), "redis-server", nil)
	s.adds("a", "b")
	got := s.claim(s.session("n-1"), 2)
	s.speak(got[0], "text")
	_, err := s.c.Cancel(s.ctx, q, "b")
	s.ok(err)
	s.pass(time.Minute)
	server.Config("maxmemory", "1")
	three := []store.Report{{ID: "a", Token: got[0].Token()}, {ID: "b", Token: got[1].Token()}, {ID: "a", Token: got[1].Token()}}
	if acks, err := s.c.store.Report(s.ctx, q, slices.Repeat(three, 50)); string(acks) != strings.Repeat("OXS", 50) {
		t.Errorf("%s, %v", acks, err)
	}
	server.Config("maxmemory", "0")
	s.pass(time.Second)
	s.wantOutput("a", "|&{40 text}|text")
	for i, want := range []string{"1s true <nil>", "0s false <nil>"} {
		if since := fmt.Sprint(s.c.store.SinceReport(s.ctx, q, "a", got[i].Token())); since != want {
			t.Errorf("%s, want %s", since, want)
		}
	}
}

func TestALogSaysWhenTheAttemptOfEachLineStarted(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id, n := s.add(JobOptions{MaxAttempts: 30}), s.session("n-1")
		var log []string
		var starts []time.Time
		for i := range 15 {
			c := s.one(n)
			for j := range i % 4 {
				log, starts = append(log, fmt.Sprint(i, " ", j)), append(starts, s.now)
				c.Log(log[len(log)-1])
				if j == 0 { // the others come with the result
					s.ok(jobrun.ReportClaims(s.ctx, s.c.store, q, []*jobrun.Claim{c}))
				}
			}
			s.settle(n, c.Settle("n", errors.New("again")))
			first := max(len(log)-jobdata.MaxLogLines, 0)
			if r := s.record(id); !slices.Equal(r.Log, log[first:]) || !slices.EqualFunc(r.LogStarts, starts[first:], time.Time.Equal) {
				t.Fatalf("after attempt %d: %q with %v, want %q with %v", i+1, r.Log, r.LogStarts, log[first:], starts[first:])
			}
			s.pass(time.Hour)
			s.promote(1)
		}
		var old []string // a Go program of 1.6 reads the lines that are JSON strings
		for text := range strings.SplitSeq(s.rdb.HGet(s.ctx, s.key("lines"), id).Val(), "\n") {
			var line string
			if json.Unmarshal([]byte(text), &line) == nil {
				old = append(old, line)
			}
		}
		if !slices.Equal(old, s.record(id).Log) {
			t.Errorf("release 1.6 would read %q", old)
		}
	})
}
