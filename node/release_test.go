package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

type oldHook struct {
	Customer string `json:"customer"`
	Event    string `json:"event"`
}

type renamedHook struct {
	Customer string `json:"customer"`
	EventID  string `json:"event_id"`
}

type retypedHook struct {
	Customer struct{ Name string } `json:"customer"`
	Event    string                `json:"event"`
}

var (
	oldHooks = queue.Define[oldHook]("hook")
	paid     = oldHook{"ada", "paid"}
	tomorrow = queue.JobOptions{Delay: 24 * time.Hour}
)

// deployment starts nodes of several releases. It counts the jobs that their handlers get.
type deployment struct {
	*testFleet
	ran atomic.Int64
}

func inDeployment(t *testing.T, test func(*testing.T, *deployment)) {
	inFleet(t, 1, func(t *testing.T, f *testFleet) { test(t, &deployment{testFleet: f}) })
}

func deploy[In any](d *deployment, name, program, kind string) *started {
	c := d.config(name)
	c.Gossip, c.program = gossipOff, func() string { return program }
	n := d.start(c, func(n *Node) {
		Handle(n, queue.Define[In](kind), func(context.Context, *queue.Job[In]) error { d.ran.Add(1); return nil })
	})
	pass(2 * time.Second)
	return n
}

// unreadable returns what all nodes report.
func (d *deployment) unreadable() (all []nodestore.UnreadableJobsInfo) {
	for _, n := range d.nodes() {
		all = append(all, n.Unreadable...)
	}
	return all
}

func (d *deployment) problem(key string) (found overview.Problem) {
	problems := testkit.Must(overview.Read(d.t.Context(), d.client, time.Minute)).Problems
	if i := slices.IndexFunc(problems, func(p overview.Problem) bool { return p.Key == key }); i >= 0 {
		return problems[i]
	}
	return found
}

func (d *deployment) wantJobs(ran, dead int64) {
	d.t.Helper()
	if got := d.queue("default").Dead; d.ran.Load() != ran || got != dead {
		d.t.Errorf("%d jobs have run and %d are dead, want %d and %d", d.ran.Load(), got, ran, dead)
	}
}

func TestAnUnreadableJobWaitsForAReleaseThatCanReadIt(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		testkit.Check(t, deploy[oldHook](d, "a", "one", "hook").stop())
		deploy[retypedHook](d, "a", "two", "hook")
		id := d.enqueue("hook", `{"customer":"ada"}`, queue.JobOptions{MaxAttempts: 1})
		pass(6 * time.Second)
		job := d.job(id)
		if job.Attempts != 0 || len(job.Errors) != 1 || job.Errors[0].Reason != queue.ReasonUndecodable {
			t.Errorf("the job is %+v, want one error and no spent attempt", job)
		}
		for job.State != queue.Delayed {
			pass(50 * time.Millisecond)
			job = d.job(id)
		}
		if wait := testkit.Must(stuck.OfJob(t.Context(), d.client, job)); !strings.Contains(wait.For, "a release that can read its payload") {
			t.Errorf("it waits for %q", wait.For)
		}
		if p := d.problem("unreadable:default:hook"); p.Job != id || p.Jobs != 1 || !strings.Contains(p.Detail, "cannot unmarshal string") {
			t.Errorf("the problem is %+v", p)
		}
		deploy[oldHook](d, "b", "one", "hook")
		eventually(t, time.Minute, "the job runs", func() bool { return d.ran.Load() == 1 })
		d.wantJobs(1, 0)
	})
}

func TestGarbageIsDeadAtOnceWithASingleRelease(t *testing.T) {
	inDeployment(t, func(_ *testing.T, d *deployment) {
		deploy[oldHook](d, "a", "one", "hook")
		deploy[oldHook](d, "b", "one", "hook")
		deploy[oldHook](d, "c", "another", "other")
		d.enqueue("hook", "garbage")
		pass(500 * time.Millisecond)
		d.wantJobs(0, 1)
	})
}

func TestTheWaitForAReleaseEnds(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		testkit.Check(t, deploy[oldHook](d, "a", "one", "hook").stop())
		deploy[retypedHook](d, "a", "two", "hook")
		const old = `{"customer":"ada"}`
		expiring, aged := d.enqueue("hook", old, queue.JobOptions{Expires: 8 * time.Second}), d.enqueue("hook", old)
		d.enqueue("hook", old)
		pass(5 * time.Second)
		if job := d.job(expiring); job.State != queue.Dead {
			t.Errorf("a job that expires is %s after over half of its time", job.State)
		}
		s := store.Of(d.client)
		dayAgo := time.Now().Add(-24 * time.Hour).UnixMilli()
		s.Redis.HSet(t.Context(), s.Key("default", "tries"), aged, fmt.Sprintf("0 0 03 1\n%d 1 a undecodable \"old\"", dayAgo))
		pass(3 * time.Second)
		d.wantJobs(0, 2)
		for _, id := range s.Redis.ZRange(t.Context(), s.Keys.Shared("releases"), 0, -1).Val() {
			if strings.HasPrefix(id, "one-") {
				s.Redis.ZAdd(t.Context(), s.Keys.Shared("releases"), redis.Z{Member: id, Score: float64(time.Now().Add(-61 * time.Minute).UnixMilli())})
			}
		}
		pass(4 * time.Second)
		d.wantJobs(0, 3)
	})
}

func TestARenamedFieldDoesNotRunAsAnEmptyOne(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		deploy[renamedHook](d, "a", "two", "hook")
		c := d.config("many")
		c.Gossip, c.program = gossipOff, func() string { return "two" }
		d.start(c, func(n *Node) {
			HandleMany(n, queue.Define[renamedHook]("hooks"), Many{Size: 2}, func(context.Context, []*queue.Job[renamedHook]) error { d.ran.Add(1); return nil })
		})
		ctx := t.Context()
		id := testkit.Must(oldHooks.Enqueue(ctx, d.client, paid))
		testkit.Must(queue.Define[oldHook]("hooks").Enqueue(ctx, d.client, paid))
		testkit.Must(flow.Start(ctx, d.client, flow.Flow{Steps: []flow.Step{flow.Job("one", oldHooks, paid)}}))
		pass(5 * time.Second)
		d.wantJobs(0, 0) // the release of their type may still be starting
		pass(33 * time.Second)
		d.wantJobs(0, 3)
		if text := d.job(id).Errors[0].Error; !strings.Contains(text, `"event"`) || !strings.Contains(text, `"event_id"`) {
			t.Errorf("the error is %q", text)
		}
		d.enqueue("hook", `{"customer":"ada","event":"paid"}`) // JSON from elsewhere
		pass(time.Second)
		d.wantJobs(1, 3)
	})
}

func TestANewReleaseChecksTheStoredJobs(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		a := deploy[oldHook](d, "a", "one", "hook")
		oldHooks.EnqueueMany(t.Context(), d.client, slices.Repeat([]oldHook{paid}, 35), tomorrow)
		testkit.Check(t, a.stop())
		a = deploy[renamedHook](d, "a", "two", "hook")
		b := deploy[renamedHook](d, "b", "two", "hook")
		if found := d.unreadable(); len(found) != 1 || found[0].Jobs != 35 || !found[0].IsNew || found[0].IsPartial {
			t.Errorf("the nodes report %+v, want 35 jobs from one node", found)
		}
		if p := d.problem("unreadable:default:hook"); p.Jobs != 35 || !strings.Contains(p.Detail, "event_id") {
			t.Errorf("the problem is %+v", p)
		}
		testkit.Check(t, errors.Join(a.stop(), b.stop()))
		testkit.Must(queue.Define[renamedHook]("hook").Enqueue(t.Context(), d.client, renamedHook{"ada", "paid"}, tomorrow))
		deploy[oldHook](d, "a", "one", "hook")
		if found := d.unreadable(); len(found) != 1 || found[0].Jobs != 1 || found[0].IsNew {
			t.Errorf("after the rollback the nodes report %+v, want one job that stops nothing", found)
		}
		d.wantJobs(0, 0)
	})
}

func TestGarbageFromBeforeADeployStopsNothing(t *testing.T) {
	type extended struct {
		oldHook
		Retries int
	}
	inDeployment(t, func(t *testing.T, d *deployment) {
		a := deploy[oldHook](d, "a", "one", "hook")
		for _, garbage := range []string{"garbage", `{"customer":5}`} {
			d.enqueue("hook", garbage, tomorrow)
		}
		oldHooks.EnqueueMany(t.Context(), d.client, slices.Repeat([]oldHook{paid}, 900), tomorrow)
		testkit.Check(t, a.stop())
		deploy[extended](d, "a", "two", "hook")
		if found := d.unreadable(); len(found) != 1 || found[0].Jobs != 2 || found[0].IsNew {
			t.Errorf("the nodes report %+v, want two jobs that stop nothing", found)
		}
	})
}

func TestAReleaseFindsJobsThatWouldLoseTheirOnlyHandler(t *testing.T) {
	testkit.Gate(t)
	inDeployment(t, func(t *testing.T, d *deployment) {
		a := deploy[oldHook](d, "a", "one", "hook")
		deploy[oldHook](d, "b", "one", "hook")
		d.enqueue("never-served", "1", queue.JobOptions{Delay: time.Hour})
		oldHooks.EnqueueMany(t.Context(), d.client, slices.Repeat([]oldHook{paid}, 1500), tomorrow)
		testkit.Check(t, a.stop())
		deploy[oldHook](d, "a", "two", "webhook.send")
		found := d.unreadable()
		if len(found) != 1 || found[0].Kind != "hook" || found[0].Jobs < 900 || !found[0].IsPartial || !found[0].IsNew || !found[0].LacksHandler {
			t.Errorf("the nodes report %+v", found)
		}
		deploy[oldHook](d, "c", "another service", "hook")
		pass(16 * time.Second)
		if found := d.unreadable(); len(found) > 0 {
			t.Errorf("another program serves the kind now, but the nodes report %+v", found)
		}
	})
}

func TestAJobThatAPullWorkerCannotReadWaitsOnlyDuringADeploy(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.add(1, withoutWorkers)
		leases, ctx, s := d.all[0].sessions.Leases(), t.Context(), store.Of(d.client)
		refuse := func(worker string) queue.State {
			t.Helper()
			r := pull.Request{Queues: []string{"default"}, Kinds: []string{"hook"}, Max: 1, Wait: patience, Silence: time.Minute, Worker: worker}
			c := testkit.Must(leases.Lease(ctx, r))[0]
			pass(1500 * time.Millisecond)
			bad := pull.Settlement{Lease: pull.LeaseOf(c), Err: queue.Discard(errors.New("BadPayload: no name")), IsUnreadable: true}
			testkit.Must(leases.Settle(ctx, []pull.Settlement{bad}))
			return d.job(c.ID).State
		}
		d.enqueue("hook", "1")
		if state := refuse("old:1"); state != queue.Dead {
			t.Errorf("with a single worker the job is %s", state)
		}
		d.enqueue("hook", "1")
		if state := refuse("new:2"); state != queue.Delayed {
			t.Errorf("after the start of another worker the job is %s", state)
		}
		for _, worker := range []string{"old:1", "new:2"} {
			s.Redis.Set(ctx, s.Keys.Shared("firstpoll:"+worker), time.Now().Add(-11*time.Minute).UnixMilli(), time.Minute)
		}
		if state := refuse("new:2"); state != queue.Dead {
			t.Errorf("11 minutes after the last start of a worker the job is %s", state)
		}
	})
}

func TestAHandlerCanStopItsNodeAfterOneJob(t *testing.T) {
	inFleet(t, 1, func(t *testing.T, f *testFleet) {
		f.enqueueRaw(5, "render", queue.JobOptions{})
		for round := range int64(3) {
			c := f.config("renderer")
			c.Gossip, c.Workers, c.DrainTimeout = gossipOff, 1, time.Hour
			n := testkit.Must(New(c))
			Handle(n, raw, func(ctx context.Context, _ *queue.Job[[]byte]) error { return n.Stop(ctx) })
			testkit.Check(t, n.Run(t.Context()))
			if q := f.queue("default"); q.Totals.Completed != round+1 || q.Waiting != 4-round {
				t.Fatalf("after %d nodes, %d jobs have completed and %d wait", round+1, q.Totals.Completed, q.Waiting)
			}
		}
	})
}
