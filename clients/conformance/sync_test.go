package conformance

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// sync deploys a revision, and checks which one is in force after it.
func (d *driver) sync(revision int, schedules object, inForce int) {
	d.site.Helper()
	a := d.do("sync_schedules", object{"revision": revision, "schedules": schedules})
	if !sameJSON(a.Result, []any{encode(inForce), inForce != revision}) {
		d.site.Errorf("the sync of revision %d: %s, want revision %d in force", revision, a, inForce)
	}
}

// ticks returns the completed jobs of a synced schedule, oldest first.
func (s *site) ticks(name string) (all []queue.Record) {
	for r, err := range s.cluster.client.Jobs(s.Context(), s.queue, queue.Completed) {
		if errors.Is(err, queue.ErrNoQueue) {
			break
		}
		if s.check(err); sameJSON([]byte(r.PayloadStart), object{"value": name}) {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b queue.Record) int { return a.DueAt.Compare(b.DueAt) })
	return all
}

// awaitTick waits for a job of a schedule that is due after this call.
func (s *site) awaitTick(name string) {
	s.Helper()
	now := time.Now()
	s.eventually("a tick of "+name, func() bool {
		return slices.ContainsFunc(s.ticks(name), func(r queue.Record) bool { return r.DueAt.After(now) })
	})
}

func TestRow37ARollingDeployMissesAndDoublesNoTick(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		v9, v10 := object{"kept": "@every 2s", "dropped": "@every 1s"}, object{"kept": "@every 2s", "added": "@every 1s"}
		old, c := s.worker(nil), s.client(nil)
		c.sync(9, v9, 9)
		s.awaitTick("kept")
		s.awaitTick("dropped")

		w := s.worker(nil)
		var answers atomic.Int64
		s.proxy.breakIf(func(c call) bool { return strings.HasSuffix(c.route, "/schedules") && answers.Add(1) == 1 }, (*exchange).lose)
		c.sync(10, v10, 10)
		deployed := time.Now()
		s.awaitTick("added")
		c.sync(9, v9, 10) // an old instance restarts
		s.awaitTick("added")
		s.awaitTick("kept")
		old.signal(syscall.SIGTERM)
		old.wantExit(0)
		c.sync(10, v10, 10)
		s.awaitTick("kept")
		c.sync(11, object{}, 11)
		s.eventually("the last jobs", func() bool { q := s.counts(); return q.Waiting+q.Active+q.Delayed == 0 })

		kept := s.ticks("kept")
		for i, r := range kept {
			if want := kept[0].DueAt.Add(time.Duration(i) * 2 * time.Second); !r.DueAt.Equal(want) {
				s.Errorf("tick %d is due at %v, want %v", i, r.DueAt, want)
			}
			s.wantUnharmed([]string{r.ID}, old, w)
		}
		if dropped := s.ticks("dropped"); dropped[len(dropped)-1].DueAt.After(deployed) {
			s.Errorf("the dropped schedule has fired at %v, after the deploy at %v", dropped[len(dropped)-1].DueAt, deployed)
		}
		if answers.Load() < 5 || !strings.Contains(c.logText(), "revision 10 is in force") {
			s.Errorf("%d calls, want a repeat and a warning in the log: %s", answers.Load(), c.logText())
		}
	})
}
