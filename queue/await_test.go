package queue

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// liveSpace is a space with a running clock. Its calls end after a minute, and its client does
// not poll for announced jobs.
func liveSpace(t *testing.T, rdb redis.UniversalClient) *space {
	s := newSpace(t, rdb, "", nil)
	s.setTime(time.Time{})
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	t.Cleanup(cancel)
	s.ctx = ctx
	setPollOfEnds(s.c, time.Hour)
	return s
}

// afterPipeline is a hook that sees each answered pipeline.
type afterPipeline func([]redis.Cmder)

func (afterPipeline) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (afterPipeline) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }
func (f afterPipeline) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer f(cmds)
		return next(ctx, cmds)
	}
}

// afterRead calls f after each read of a whole job.
func (s *space) afterRead(f func()) {
	s.rdb.AddHook(afterPipeline(func(cmds []redis.Cmder) {
		if slices.ContainsFunc(cmds, func(c redis.Cmder) bool { return slices.Contains(c.Args(), any(s.key("results"))) }) {
			f()
		}
	}))
}

// endDuringWait calls end right after Wait has read the job for the first time.
func (s *space) endDuringWait(id string, end func()) (Record, error) {
	s.afterRead(sync.OnceFunc(func() {
		end()
		ended := s.rdb.Time(s.ctx).Val()
		redistest.Eventually(s.t, "a later millisecond", func() bool { return s.rdb.Time(s.ctx).Val().Sub(ended) > time.Millisecond })
	}))
	return s.c.Wait(s.ctx, q, id)
}

func TestAwaitMissesNoEnd(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		state State
		err   error
		end   func(*space, *jobrun.Session, string)
	}{
		"completed": {Completed, nil, func(s *space, n *jobrun.Session, _ string) { s.settle(n, s.speak(s.one(n), "42").Settle("n", nil)) }},
		"failed":    {Dead, ErrDead, func(s *space, n *jobrun.Session, _ string) { s.settle(n, s.one(n).Settle("n", errBroke)) }},
		"killed":    {Dead, ErrDead, func(s *space, n *jobrun.Session, _ string) { s.one(n); s.reclaim(s.epoch("s-1"), n.ID()) }},
		"cancelled": {Cancelled, ErrCancelled, func(s *space, _ *jobrun.Session, id string) { _, _ = s.c.Cancel(s.ctx, q, id) }},
		"no attempt left at the claim": {Dead, ErrDead, func(s *space, n *jobrun.Session, id string) {
			s.ok(s.rdb.HSet(s.ctx, s.key("tries"), id, "1 0 0 0").Err())
			s.claim(n, 1)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := liveSpace(t, sharedRedis(t))
			id := s.add(JobOptions{Await: true, MaxAttempts: 1})
			if r, err := s.endDuringWait(id, func() { tt.end(s, s.session("n-1"), id) }); r.State != tt.state {
				t.Fatalf("missed the end: %q, %v", r.State, err)
			}
			if out, err := Await[int](s.ctx, s.c, id); !errors.Is(err, tt.err) || IsUnknown(err) || err == nil && out != 42 {
				t.Errorf("%d, %v", out, err)
			}
		})
	}
}

func TestARemovalEndsAWaitAtOnceAndIsNotListedAsAnEnd(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*space, string){
		"remove": func(s *space, id string) { _, _ = s.c.Remove(s.ctx, q, id, false) },
		"purge": func(s *space, _ string) {
			for range s.c.Purge(s.ctx, q, Waiting) {
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := liveSpace(t, sharedRedis(t))
			id := s.add(JobOptions{Await: true})
			first := make(chan End, 1)
			go func() {
				for e := range s.c.Ends(s.ctx, q) {
					first <- e
					return
				}
			}()
			redistest.Eventually(t, "a listener", func() bool { return s.rdb.HExists(s.ctx, s.key("meta"), "ends").Val() })
			if _, err := s.endDuringWait(id, func() { remove(s, id) }); !errors.Is(err, ErrNoJob) {
				t.Errorf("Wait: %v, want ErrNoJob", err)
			}
			later := s.add(JobOptions{})
			testkit.Must(s.c.Cancel(s.ctx, q, later))
			if e := <-first; e.ID != later {
				t.Errorf("listed as an end: %+v", e)
			}
		})
	}
}

// TestAwaitMissesNoEnd must fail if Wait reads the state before the time.
func TestAPlantedBugInWaitIsFound(t *testing.T) {
	const listen, read = "\tl, err := c.listen(ctx, queue, id)\n", "\tr, err := c.Read(ctx, queue, id)\n"
	const file = "../internal/store/jobstore/wait.go"
	files, err := testkit.Apply(".", testkit.Edit{File: file, Old: read}, testkit.Edit{File: file, Old: listen, New: read + listen})
	testkit.Check(t, err)
	if testing.Short() {
		return // the rest builds the package again
	}
	t.Parallel()
	out, _ := exec.CommandContext(t.Context(), testkit.BuildTests(t, files), "-test.run", "TestAwaitMissesNoEnd").CombinedOutput()
	if !strings.Contains(string(out), "missed the end") {
		t.Errorf("not found:\n%s", out)
	}
}

func TestAwaitEndsWithoutAnAnnouncement(t *testing.T) {
	t.Parallel()
	for want, end := range map[error]func(s *space, stop func()){
		nil:              func(s *space, _ func()) { n := s.session("n-1"); s.settle(n, s.one(n).Settle("n", nil)) },
		ErrNoJob:         func(s *space, _ func()) { _, _ = s.c.Remove(s.ctx, q, "j", false) },
		ErrClosed:        func(s *space, _ func()) { _ = s.c.Close() },
		context.Canceled: func(_ *space, stop func()) { stop() },
	} {
		s := liveSpace(t, sharedRedis(t))
		s.add(JobOptions{ID: "j", Retention: time.Hour})
		ctx, stop := context.WithCancel(s.ctx)
		s.afterRead(sync.OnceFunc(func() { end(s, stop) }))
		if _, err := s.c.Wait(ctx, q, "j"); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
		stop()
	}
}

func TestAwaitOfAThousandCallersOutlastsARestart(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	callers := 1000
	if testing.Short() {
		callers = 100
	}
	for want, options := range map[error][]redistest.Option{nil: {redistest.WithAOF("always")}, ErrNoJob: nil} {
		server := redistest.Dedicated(t, options...)
		s := liveSpace(t, server.Client(t))
		setPollOfEnds(s.c, 5*time.Second) // as in production
		read, errs := make(chan bool, 100*callers), make(chan error, callers)
		s.afterRead(func() { read <- true })
		for _, job := range s.c.EnqueueMany(s.ctx, slices.Repeat([]Request{{Kind: "k", JobOptions: JobOptions{Queue: q, Await: true}}}, callers)) {
			s.ok(job.Err)
			go func() {
				r, err := s.c.Wait(s.ctx, q, job.ID)
				if err == nil && string(r.Result) != job.ID {
					err = fmt.Errorf("job %s has the result %q", job.ID, r.Result)
				}
				errs <- err
			}()
			select {
			case <-read:
			case err := <-errs:
				t.Fatal(err)
			}
		}
		if info := s.rdb.InfoMap(s.ctx, "clients"); jobdata.ParseInt(info.Item("Clients", "blocked_clients")) > 2 { // one may have timed out
			t.Errorf("the callers do not share a connection: %v", info)
		}
		server.Kill()
		server.Restart()
		n, err := jobrun.NewSession(store.New(server.Client(t), s.c.store.Prefix()), "n-1")
		s.ok(err)
		for claims := range slices.Chunk(s.claim(n, callers), jobrun.MaxSettle) {
			var results []*jobrun.Result
			for _, c := range claims {
				results = append(results, c.Settle("n", c.Result([]byte(c.ID))))
			}
			s.settle(n, results...)
		}
		for range callers {
			if err := <-errs; !errors.Is(err, want) {
				t.Fatalf("%v, want %v", err, want)
			}
		}
	}
}

func TestEndsListsAllJobsWhileSomebodyListens(t *testing.T) {
	t.Parallel()
	redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
		s := liveSpace(t, rdb)
		n, heard := s.session("n-1"), make(chan []string, 1)
		end := func(err error) string {
			id := s.add(JobOptions{})
			s.settle(n, s.one(n).Settle("n", err))
			return id
		}
		end(nil)
		go func() {
			var got []string
			for e, err := range s.c.Ends(s.ctx, q) {
				if got = append(got, fmt.Sprint(e.ID, e.State, err)); len(got) == 3 {
					break
				}
			}
			heard <- got
		}()
		redistest.Eventually(t, "a listener", func() bool { return rdb.HExists(s.ctx, s.key("meta"), "ends").Val() })
		want := []string{end(nil) + "completed<nil>", end(Discard(errBroke)) + "dead<nil>"}
		snoozed := end(Snooze(time.Hour))
		_, err := s.c.Cancel(s.ctx, q, snoozed)
		s.ok(err)
		if got, want := <-heard, append(want, snoozed+"cancelled<nil>"); !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		s.setTime(time.Now().Add(2 * time.Minute))
		end(nil)
		s.trim(s.epoch("n-1"))
		if entries := rdb.XLen(s.ctx, s.key("ends")).Val(); entries != 3 || rdb.HExists(s.ctx, s.key("meta"), "ends").Val() {
			t.Errorf("after the listener has left: %d entries, %s", entries, s.dump(s.key("meta")))
		}
	})
}

func TestJobsEndWithoutTheStream(t *testing.T) {
	t.Parallel()
	for _, want := range []error{ErrRefused, ErrWrongType} {
		s := liveSpace(t, redistest.Dedicated(t).Client(t))
		if want == ErrRefused {
			s.ok(s.rdb.Do(s.ctx, "acl", "setuser", "default", "-xadd", "-xread", "-xtrim").Err())
		} else {
			s.ok(s.rdb.Set(s.ctx, s.key("ends"), "foreign", 0).Err())
		}
		id, n := s.add(JobOptions{Await: true}), s.session("n-1")
		if r, err := s.endDuringWait(id, func() { s.settle(n, s.speak(s.one(n), "42").Settle("n", nil)) }); string(r.Result) != "42" {
			t.Errorf("%+v, %v", r, err)
		}
		var last error
		for _, last = range s.c.Ends(s.ctx, q) {
		}
		if !errors.Is(last, want) {
			t.Errorf("Ends: %v, want %v", last, want)
		}
	}
}
