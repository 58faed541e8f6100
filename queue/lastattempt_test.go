package queue

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

func TestKeptJobKeepsNodeAndStartOfItsLastAttempt(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch, kept, nodes := s.epoch("s-1"), JobOptions{Retention: time.Hour}, 0
		complete := func(n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", nil)) }
		cancel := func(c *jobrun.Claim) { _, err := s.c.Cancel(s.ctx, q, c.ID); s.ok(err) }
		for name, tt := range map[string]struct {
			options JobOptions
			end     func(*jobrun.Session, *jobrun.Claim)
			state   State
		}{
			"completed":         {kept, complete, Completed},
			"awaited":           {JobOptions{Await: true}, complete, Completed},
			"unique":            {JobOptions{Retention: time.Hour, Unique: "u"}, complete, Completed},
			"dead":              {JobOptions{}, func(n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", Discard(errBroke))) }, Dead},
			"dead of a crash":   {JobOptions{MaxAttempts: 1}, func(n *jobrun.Session, _ *jobrun.Claim) { s.reclaim(epoch, n.ID()) }, Dead},
			"cancelled":         {kept, func(n *jobrun.Session, c *jobrun.Claim) { cancel(c); s.settle(n, c.Released()) }, Cancelled},
			"cancelled, killed": {kept, func(n *jobrun.Session, c *jobrun.Claim) { cancel(c); s.reclaim(epoch, n.ID()) }, Cancelled},
		} {
			for _, log := range [][]string{nil, {"one line"}} {
				nodes++
				id, node := s.add(tt.options), fmt.Sprint("vm", nodes)
				n := s.session(node + "-1")
				s.pass(time.Second)
				c := s.one(n)
				if log != nil {
					s.speak(c, log[0])
				}
				active := s.record(id)
				s.pass(3 * time.Second)
				tt.end(n, c)
				records := []Record{s.record(id)}
				for r, err := range s.c.Jobs(s.ctx, q, tt.state) {
					if s.ok(err); r.ID == id {
						records = append(records, r)
					}
				}
				if len(records) != 2 || !slices.Equal(records[0].Log, log) {
					t.Errorf("%s: want it in the list, and the log %q: %+v", name, log, records)
				}
				for _, r := range records {
					if r.Node() != node || r.StartedAt().IsZero() || !r.StartedAt().Equal(active.StartedAt()) || r.Holder != "" {
						t.Errorf("%s: %s on %q since %v, want %s since %v", name, r.State, r.Node(), r.StartedAt(), node, active.StartedAt())
					}
				}
			}
		}
	})
}

func TestTheLastAttemptKeepsItsWorkerAndADeadJobItsProgress(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		const worker = "web-1; ü"
		epoch, nodes, progress := s.epoch("s-1"), 0, jobdata.Progress{Percent: 62.5, Text: "row 5-8;\n+ 100%\u00a0ü"}
		report := func(c *jobrun.Claim) {
			_, err := s.c.store.Report(s.ctx, q, []store.Report{{ID: c.ID, Token: c.Token(), Progress: &progress}})
			s.ok(err)
		}
		pulled := func(c *jobrun.Claim) { c.MarkReported(); jobrun.SetWorker(c, worker); report(c) }
		complete := func(n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", nil)) }
		die := func(n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Settle("n", errBroke)) }
		for name, tt := range map[string]struct {
			run  func(*jobrun.Claim)
			end  func(*jobrun.Session, *jobrun.Claim)
			want jobdata.LastAttempt
		}{
			"a handler completes":     {func(c *jobrun.Claim) { c.Progress(1, "done") }, complete, jobdata.LastAttempt{}},
			"a handler fails":         {func(c *jobrun.Claim) { c.Progress(0.625, progress.Text) }, die, jobdata.LastAttempt{Progress: &progress}},
			"its node crashes":        {report, func(n *jobrun.Session, _ *jobrun.Claim) { s.reclaim(epoch, n.ID()) }, jobdata.LastAttempt{Progress: &progress}},
			"a worker completes":      {pulled, complete, jobdata.LastAttempt{IsPulled: true, Worker: worker}},
			"a worker fails":          {pulled, die, jobdata.LastAttempt{IsPulled: true, Worker: worker, Progress: &progress}},
			"a worker without a name": {(*jobrun.Claim).MarkReported, complete, jobdata.LastAttempt{IsPulled: true}},
		} {
			for _, log := range [][]string{nil, {"one; line"}} {
				nodes++
				id, node := s.add(JobOptions{Retention: time.Hour, MaxAttempts: 1}), fmt.Sprint("vm-", nodes)
				n := s.session(node + "-1")
				c := s.one(n)
				_, err := s.c.store.Report(s.ctx, q, []store.Report{{ID: id, Token: c.Token(), Log: log}})
				s.ok(err)
				tt.run(c)
				tt.end(n, c)
				got, r := jobdata.ParseLastAttemptNote(s.rdb.HGet(s.ctx, s.key("lines"), id).Val()), s.record(id)
				if !reflect.DeepEqual(got, tt.want) || r.LastNode != node || !slices.Equal(r.Log, log) {
					t.Errorf("%s: the note is %+v with %+v, on node %q with the log %q", name, got, got.Progress, r.LastNode, r.Log)
				}
			}
		}
	})
}

func TestARetryMarksTheFailureOfWhichTheJobHasDied(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, id := s.session("n-1"), s.add(JobOptions{MaxAttempts: 2})
		fail := func(err error) {
			c := s.one(n)
			jobrun.SetWorker(c, "web:1")
			s.settle(n, c.Settle("n", err))
		}
		fail(Discard(errBroke))
		s.ok(s.c.Retry(s.ctx, q, []string{id})[0].Err)
		fail(Discard(errBroke))
		s.ok(s.c.Retry(s.ctx, q, []string{id})[0].Err)
		fail(errBroke)
		history := jobdata.ParseHistory(s.rdb.HGet(s.ctx, s.key("tries"), id).Val())
		if got := history.Retries(); !slices.Equal(got, []bool{false, true, true}) {
			t.Errorf("the marks are %v in %s", got, history)
		}
		if f := history.Failures()[1]; f.Node != "n" || f.Worker != "web:1" || f.Error != errBroke.Error() || len(history.Starts()) == 0 {
			t.Errorf("the marked failure is %+v", f)
		}
	})
}

func TestJobThatIsNotKeptLeavesNoLastAttempt(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		kept := s.add(JobOptions{Retention: time.Hour})
		s.add(JobOptions{})
		s.add(JobOptions{ID: "chosen"})
		var results []*jobrun.Result
		for _, c := range s.claim(n, 3) {
			results = append(results, c.Settle("n", nil))
		}
		s.settle(n, results...)
		if ids := s.rdb.HKeys(s.ctx, s.key("lines")).Val(); !slices.Equal(ids, []string{kept}) {
			t.Errorf("lines has %q, want only %s", ids, kept)
		}
		s.pass(time.Hour)
		s.trim(s.epoch("s-1"))
		s.wantNoKeys("after the retention", "lines")

		id := s.add(JobOptions{})
		s.settle(n, s.one(n).Settle("n", Discard(errBroke)))
		s.ok(s.c.Retry(s.ctx, q, []string{id})[0].Err)
		s.wantNoKeys("after a retry", "lines")
	})
}

func TestRunsOfAScheduleHaveNodeAndDuration(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.ok(s.c.SetSchedule(s.ctx, Schedule{Name: "backup", Cron: "@daily", Job: Request{Kind: "k", JobOptions: JobOptions{Queue: q}}}))
		_, err := s.c.RunSchedule(s.ctx, "backup")
		s.ok(err)
		want := func(state State, node string, d time.Duration) {
			t.Helper()
			info, err := s.c.Schedule(s.ctx, "backup")
			s.ok(err)
			if run := info.Runs[0]; run.State != state || run.Node != node || run.Duration != d {
				t.Errorf("run %+v, want %s on %q for %v", run, state, node, d)
			}
		}
		want(Waiting, "", 0)
		s.pass(time.Second)
		n := s.session("vm1-1")
		c := s.one(n)
		s.pass(3 * time.Second)
		s.settle(n, c.Settle("vm1", nil))
		s.pass(time.Minute)
		want(Completed, "vm1", 3*time.Second)
	})
}
