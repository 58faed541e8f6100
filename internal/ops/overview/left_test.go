package overview

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAJobThatIsLeftToOthersNeedsNoMoreWorkers(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		s := newSpace(t, redistest.Client(t))
		s.enqueue(1, queue.JobOptions{Queue: "mail", Backoff: queue.Backoff{Base: time.Hour}})
		failed := must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Want: 1})).Claims[0].Settle("vm1", errors.New("no"))
		must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Settle: []*jobrun.Result{failed}}))
		must(s.Enqueue(s.ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail"}}))
		time.Sleep(30 * time.Second)
		must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "vm1-a", Info: []byte(`{"name":"vm1","queues":{"mail":1},"kinds":["send"],"workers":4}`)}))
		if got := s.snapshot(); has(got.Problems, "left:mail") {
			t.Errorf("nobody leaves the job, but the problems are %+v", got.Problems)
		}
		time.Sleep(leftPeriod)
		now := time.Now().UnixMilli()
		row := blame.Streak{Leaves: map[string]blame.Leave{"mail": blame.LeavesOwn}, LeavesSince: map[string]blame.Millis{"mail": now - 20_000}, ViewedAt: now}
		if err := breakerstore.Of(s).WriteStreaks(s.ctx, map[string]breakerstore.Streaks{"send": {"vm1": row}}); err != nil {
			t.Fatal(err)
		}
		got := s.snapshot()
		if why := got.WhyWaiting(got.Queue("mail")); !has(got.Problems, "left:mail") || !strings.Contains(why, "vm1 has left them to others for 20") {
			t.Errorf("the queue says %q, and the problems are %+v", why, got.Problems)
		}
		for _, p := range got.Problems {
			if strings.Contains(p.Advice, "add nodes") {
				t.Errorf("%s advises to %s", p.Key, p.Advice)
			}
		}
	})
}

func TestAJobSaysThatTheFreeWorkerPausesItsKind(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		s := newSpace(t, redistest.Client(t))
		id := must(s.Enqueue(s.ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail"}}))
		time.Sleep(40 * time.Second)
		info := `{"name":"vm1","pulled":{"mail":["send"]},"breakers":[{"kind":"send","queue":"mail","worker":"w1","error":"no route","open":true,"others":1}]}`
		must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "vm1-a", Info: []byte(info)}))
		got := s.snapshot()
		if all := fmt.Sprint(got.Problems); !strings.Contains(all, "pause on pull worker w1 after the error “no route”") || strings.Contains(all, "add nodes") {
			t.Errorf("the problems are %s", all)
		}
		if wait := must(stuck.Explain(s.ctx, store.Of(s), got.Served, "mail", id))[0]; !strings.Contains(wait.For, "pull worker w1 pauses its kind") {
			t.Errorf("the job waits for %s", wait.For)
		}
	})
}
