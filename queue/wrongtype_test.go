package queue

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// calls has one call of each script that would write, into the space that
// furnished makes.
func (s *space) calls(epoch int64, lock string, got []*jobrun.Claim) map[string]func() error {
	n := s.session("n-1")
	n.Sequence(q).N = 100
	return map[string]func() error{
		"enqueue": func() error {
			_, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, ID: "new", Delay: time.Second}})
			return err
		},
		"exchange": func() error {
			x := jobrun.Fetch{Want: 3, Settle: []*jobrun.Result{got[0].Settle("n", nil), got[1].Settle("n", errBroke), got[2].Settle("n", Discard(errBroke))}}
			_, err := n.Fetch(s.ctx, q, x)
			return err
		},
		"beat": func() error {
			_, err := s.c.store.Heartbeat(s.ctx, store.Heartbeat{Session: "n-1", Info: []byte("{}"), All: true})
			return err
		},
		"condemn": func() error { _, err := s.c.store.MarkDead(s.ctx, "n-2", noon.UnixMilli()); return err },
		"raise":   func() error { _, err := sweepstore.Of(s.c.store).NewEpoch(s.ctx, lock, 0); return err },
		"promote": func() error { _, err := sweepstore.Of(s.c.store).Promote(s.ctx, q, epoch); return err },
		"reclaim": func() error {
			_, err := sweepstore.Of(s.c.store).Reclaim(s.ctx, q, epoch, "n-1", "n", []string{got[0].ID, got[1].ID})
			return err
		},
		"trim": func() error {
			_, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, epoch, sweepstore.TrimCursor{})
			return err
		},
		"repair": func() error {
			_, err := s.c.store.RunAsSweeper(s.ctx, store.RepairScript, q, []any{epoch, "gone", "stray"})
			return err
		},
		"revive": func() error { return s.c.Retry(s.ctx, q, []string{"dead"})[0].Err },
		"reschedule": func() error {
			_, err := s.c.Reschedule(s.ctx, q, "waits", time.Second, time.Time{})
			return err
		},
		"edit": func() error {
			_, err := s.c.Edit(s.ctx, q, "waits", Edit{Priority: Priority(7)})
			return err
		},
		"arrive": func() error {
			args := []any{s.now.UnixMilli(), "token", 0, "", "0", "moved", "waiting", 0, "", "1 k 3 5 1\n", "", "", ""}
			_, err := s.c.sender.Do(s.ctx, q, sender.Command{Script: store.ArriveScript, Args: args})
			return store.Wrap("arrive", q, "", err)
		},
		"depart": func() error {
			_, err := s.c.sender.Do(s.ctx, q, sender.Command{Script: store.DepartScript, Args: []any{"token", "O", "moved"}})
			return store.Wrap("depart", q, "", err)
		},
		"cancel": func() error {
			_, err := s.c.jobs.Cancel(s.ctx, q, "", []string{"waits2", got[4].ID})
			return store.Wrap("cancel", q, "", err)
		},
		"remove": func() error {
			_, err := s.c.jobs.Remove(s.ctx, q, "", true, []string{"dead", got[4].ID})
			return store.Wrap("remove", q, "", err)
		},
		"purge": func() error {
			m := sender.Command{Script: store.PurgeScript, Args: []any{"delayed", "-inf", "+inf", "0", s.now.UnixMilli(), 9}}
			_, err := s.c.sender.Do(s.ctx, q, m)
			return store.Wrap("purge", q, "", err)
		},
		"pause":     func() error { return s.c.queues.SetPause(s.ctx, "pause", q, "1", "7") },
		"configure": func() error { return s.c.Groups(q).Pause(s.ctx, "a") },
		"retire": func() error {
			_, err := s.c.sender.Do(s.ctx, q, sender.Command{Script: store.RetireScript})
			return store.Wrap("retire", q, "", err)
		},
		"fire": func() error {
			d := schedulestore.ScheduleDefinition{Name: "s", Overlap: "skip", Header: "1 k 3 5\n E60000"} // only with expect does fire read tries
			_, err := schedulestore.Of(s.c.store).Fire(s.ctx, q, epoch, []schedulestore.Tick{{ScheduleDefinition: d, At: noon.UnixMilli(), JobID: "tick"}})
			return err
		},
		"trimoutput": func() error {
			_, err := s.c.store.TrimOutput(s.ctx, q, 0)
			return err
		},
		"define": func() error {
			return s.c.SetSchedule(s.ctx, Schedule{Name: "s", Cron: "@daily", Job: Request{Kind: "k"}})
		},
		"sync": func() error {
			return schedulestore.Of(s.c.store).SyncSchedules(s.ctx, "shop", nil, func(*schedulestore.SyncedApp, map[string]schedulestore.ScheduleRecord, int64) (map[string]schedulestore.ScheduleRecord, error) {
				return map[string]schedulestore.ScheduleRecord{"s": {}}, nil
			})
		},
		"report": func() error {
			_, err := s.c.store.Report(s.ctx, q, []store.Report{{ID: got[0].ID, Token: got[0].Token(), Log: []string{"line"}}})
			return err
		},
		"appendoutput": func() error {
			_, err := s.c.store.WriteOutput(s.ctx, q, []store.OutputWrite{{ID: got[0].ID, Token: got[0].Token(), Piece: joboutput.Piece{Text: []byte("text")}}})
			return err
		},
		"flowlook": func() error {
			_, err := s.c.store.Run(s.ctx, store.FlowLookScript, q, 1, 1, "dead", 1, "missing", 0)
			return store.Wrap("look", q, "", err)
		},
		"flowdrop": func() error {
			_, err := s.c.store.Run(s.ctx, store.FlowDropScript, q, "done")
			return store.Wrap("delete results", q, "", err)
		},
		"receipts":     func() error { return s.c.store.ShortenReceipts(s.ctx, q, []string{"row"}) },
		"dropreceipts": func() error { return s.c.store.DropReceipts(s.ctx, q, []string{"row"}) },
		"link": func() error {
			_, err := s.c.store.Link(s.ctx, q, otherQueue)
			return store.Wrap("link", q, "", err)
		},
		"expedite": func() error { return s.c.store.Expedite(s.ctx, q, []string{"k"}) },
		"restore":  func() error { return store.Wrap("restore", q, "", s.c.sender.Restore(s.ctx, q)) },
	}
}

// callOrder is an order in which each of the calls finds something to do.
var callOrder = []string{"report", "appendoutput", "enqueue", "revive", "reschedule", "repair", "cancel", "exchange", "beat", "promote", "reclaim", "trim", "raise", "condemn",
	"purge", "remove", "pause", "configure", "retire", "restore"}

// furnish fills every key of the space, so that each script has something to do.
func (s *space) furnish() (epoch int64, lock string, got []*jobrun.Claim) {
	s.t.Helper()
	n := s.session("n-1")
	s.ok(logstore.Of(s.c.store).KeepLog(s.ctx, q, true))
	s.ok(logstore.Of(s.c.store).KeepLog(s.ctx, jobdata.SharedName, true))
	epoch = s.epoch("n-1")
	lock = s.rdb.Get(s.ctx, s.c.store.SweeperKey()).Val()
	s.beat(store.Heartbeat{Session: "n-1", Info: []byte("{}")})
	s.beat(store.Heartbeat{Session: "n-2"})
	s.beat(store.Heartbeat{Session: "n-3", Bye: true})
	for i := range 5 {
		s.add(JobOptions{ID: fmt.Sprint("a", i)})
	}
	s.adds("dead", "done", "waits", "waits2", "stray")
	got = s.claim(n, 7)
	s.settle(n, got[5].Settle("n", Discard(errBroke)), got[6].Settle("n", nil), got[3].Settle("n", errBroke))
	s.add(JobOptions{ID: "due", Delay: time.Second})
	s.ok(s.rdb.LRem(s.ctx, s.key("fifo"), 1, "stray").Err())
	s.ok(s.rdb.ZAdd(s.ctx, s.key("waiting"), redisZ(1e15+1, "gone")).Err())
	s.ok(s.rdb.ZAdd(s.ctx, s.key("cancelled"), redisZ(1, "x")).Err())
	s.ok(s.rdb.SAdd(s.ctx, s.key("cancels"), "a4").Err())
	s.ok(s.rdb.HSet(s.ctx, s.key("meta"), "ordered", "1 1", "saves", "1", "outputs", "1").Err()) // only then the scripts use all their keys
	s.pass(time.Minute)
	return epoch, lock, got
}

// TestAWrongTypeFailsBeforeAnyWrite puts something else in the place of each key
// of each script: the script must fail with every other key as it was.
func TestAWrongTypeFailsBeforeAnyWrite(t *testing.T) {
	testkit.Slow(t)
	both(t, func(t *testing.T, s *space) {
		epoch, lock, got := s.furnish()
		for _, script := range store.AllScripts() {
			call := s.calls(epoch, lock, got)[script.Name]
			if call == nil {
				continue // reads only
			}
			// A foreign sweeper lock does not stop a condemn, which leaves the next one nothing to do: it comes last.
			names := slices.DeleteFunc(slices.Clone(script.Keys), func(name string) bool { return name == "sweeper" })
			if len(names) < len(script.Keys) {
				names = append(names, "sweeper")
			}
			for _, name := range names {
				if name == "ends" {
					continue // see TestJobsEndWithoutTheStream
				}
				if script == store.ReclaimScript && name == "progress" {
					continue // see TestJobsAreRecoveredDespiteAForeignProgress
				}
				key := s.key(name)
				if script == store.BeatScript || script == store.CondemnScript || script == store.RaiseScript || script == store.DefineScript || script == store.SyncScript {
					key = s.c.store.Keys.Shared(name)
				}
				s.broken(script.Name, name, key, call)
			}
		}
		calls := s.callsWithAllKeys()
		for _, script := range store.AllScripts() {
			if len(script.Optional) == 0 || script == store.PushScript { // see TestAShortPathFailsBeforeItsFirstWriteOrNotAtAll
				continue
			}
			call := calls[script.Name]
			if call == nil {
				t.Fatalf("callsWithAllKeys has no call of %s", script.Name)
			}
			for _, name := range slices.Concat(script.Keys, script.Optional) {
				if name != "ends" && name != "unsorted" { // only a pass uses it: see TestOtherGroupsGoOnWhenALaneIsFull
					s.broken(script.Name, name, s.key(name), call)
				}
			}
			before := fmt.Sprint(s.snapshot())
			if err := call(); err != nil || before == fmt.Sprint(s.snapshot()) {
				t.Errorf("%s with all its keys wrote nothing: %v", script.Name, err)
			}
		}
	})
}

// The recovery reads that key only to add a note to a dead job, which is not worth stopping for.
func TestJobsAreRecoveredDespiteAForeignProgress(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch, lock, got := s.furnish()
		s.ok(s.rdb.Set(s.ctx, s.key("progress"), "foreign", 0).Err())
		s.ok(s.calls(epoch, lock, got)["reclaim"]())
		s.ok(s.rdb.Del(s.ctx, s.key("progress")).Err())
		if job, err := s.c.Job(s.ctx, q, got[0].ID); err != nil || job.State != Waiting {
			t.Errorf("the job is %s, want waiting: %v", job.State, err)
		}
	})
}

// callsWithAllKeys has a call of each script with optional keys. It would write to all of them.
func (s *space) callsWithAllKeys() map[string]func() error {
	n := s.session("n-4")
	s.add(JobOptions{Unique: "runs", Await: true, Priority: Priority(9), Group: "b"})
	result := s.speak(s.one(n), "output").Settle("n", nil)
	mark := jobdata.FlowMark{Flow: "f", Step: "s", Inputs: true}
	_, err := s.c.store.Run(s.ctx, store.EnqueueScript, q, "flows", 1, s.now.UnixMilli(), "", jobdata.StepTerms("0 0  1 k 3 9\n c").Encode(mark)[1:], "flow:f:0:0", "")
	s.ok(err)
	ofFlow := s.one(n).Settle("n", nil)
	result.Claim().HoldGroup(time.Second)
	return map[string]func() error{
		"enqueue": func() error {
			requests := []Request{{Kind: "k", JobOptions: JobOptions{Queue: q, Unique: "new"}}}
			return private.EnqueueRows(s.ctx, s.c, requests, []store.OutboxRow{{UUID: "row"}}, s.now.UnixMilli())
		},
		"exchange": func() error {
			_, err := n.Fetch(s.ctx, q, jobrun.Fetch{Want: 1, Settle: []*jobrun.Result{result, ofFlow}})
			return err
		},
	}
}

func (s *space) broken(script, name, key string, call func() error) {
	s.t.Helper()
	aside := key + ":aside"
	had := s.rdb.Exists(s.ctx, key).Val() == 1
	if had {
		s.ok(s.rdb.Rename(s.ctx, key, aside).Err())
	}
	if name == "format" || name == "sweeper" || name == "epoch" {
		s.ok(s.rdb.LPush(s.ctx, key, "foreign").Err())
	} else {
		s.ok(s.rdb.Set(s.ctx, key, "foreign", 0).Err())
	}
	before := s.snapshot()
	err := call()
	switch {
	case name == "sweeper" && script == "raise":
		if !errors.Is(err, jobdata.ErrLockLost) {
			s.t.Errorf("%s with a foreign %s: %v, want the lock lost", script, name, err)
		}
		s.unchanged(before)
	case name == "sweeper": // the lock's value is read only if it is a lock: a beat and a condemn must go on
		if err != nil {
			s.t.Errorf("%s with a foreign %s: %v, want to go on", script, name, err)
		}
	case name == "format":
		fallthrough
	default:
		if !errors.Is(err, ErrWrongType) || IsUnknown(err) {
			s.t.Errorf("%s with a foreign %s: %v, want a wrong type", script, name, err)
		}
		s.unchanged(before)
	}
	s.ok(s.rdb.Del(s.ctx, key).Err())
	if had {
		s.ok(s.rdb.Rename(s.ctx, aside, key).Err())
	}
}

// TestEachFurnishedScriptWrites guards the test above: where nothing is foreign,
// each of these calls does its work.
func TestEachFurnishedScriptWrites(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch, lock, got := s.furnish()
		calls := s.calls(epoch, lock, got)
		for _, name := range callOrder {
			before := fmt.Sprint(s.snapshot())
			if err := calls[name](); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if name != "promote" && name != "restore" && before == fmt.Sprint(s.snapshot()) {
				t.Errorf("%s wrote nothing", name)
			}
		}
	})
}

func TestReadsOfAWrongTypeSaySo(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("j")
		for _, name := range []string{"jobs", "tries", "active", "waiting", "dead"} {
			key := s.key(name)
			s.ok(s.rdb.Del(s.ctx, key).Err())
			s.ok(s.rdb.Set(s.ctx, key, "foreign", 0).Err())
			if _, err := s.c.Job(s.ctx, q, "j"); !errors.Is(err, ErrWrongType) {
				t.Errorf("Job with a foreign %s: %v", name, err)
			}
			s.ok(s.rdb.Del(s.ctx, key).Err())
		}
	})
}

func TestReadsOfGroupsWithAWrongTypeSaySo(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.add(JobOptions{Group: "a"})
		s.exchange(s.session("n-1"), jobrun.Fetch{})
		for _, name := range []string{"jobs", "waiting", "meta", "groups", "slots"} {
			s.broken("groups", name, s.key(name), func() error { _, err := s.c.Groups(q).Get(s.ctx, "a"); return err })
		}
	})
}
