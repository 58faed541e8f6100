package flows

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// completeNext completes the one job that waits in a queue, and returns its id.
func (q *quiet) completeNext(queue string) string {
	q.t.Helper()
	claims := must(q.session.Fetch(background, queue, jobrun.Fetch{Want: 2})).Claims
	if len(claims) != 1 {
		q.t.Fatalf("%d jobs wait in %s, want 1", len(claims), queue)
	}
	must(jobrun.SettleResumed(background, q.store, queue, []*jobrun.Result{claims[0].Settle("node", nil)}))
	return claims[0].ID
}

func (q *quiet) onePass(hints ...string) (out Outcome) {
	q.spawn("sweeper", func(ctx context.Context, _ *task) { out = must(q.runner.Pass(ctx, q.uid, hints)) }).finish()
	return out
}

func TestAStepOfAChainNeedsOnePassAndFourCalls(t *testing.T) {
	t.Parallel()
	elsewhere := delayedStep("s3", 1, 0, "s2")
	elsewhere.Request.Queue = "b"
	q := newQuiet(t, delayedStep("s0", 1, 0), delayedStep("s1", 1, 0, "s0"), delayedStep("s2", 1, 0, "s1"), elsewhere)
	var calls []string
	q.onCall = func(cmds []redis.Cmder) {
		name := cmds[0].Name()
		if name == "evalsha" {
			name = store.Scripts()[cmds[0].Args()[1].(string)]
		}
		calls = append(calls, name)
	}
	q.onePass()
	for _, want := range []string{
		"hmget flowlook flowsave enqueue",
		"hmget flowlook flowsave enqueue",
		"hmget flowlook time flowsave sadd enqueue", // the time needs no confirmation, and the queue is new
	} {
		hint := q.completeNext("a")
		calls = nil
		out := q.onePass(hint)
		if got := strings.Join(calls, " "); got != want || out.Again || len(out.Hints) > 0 {
			t.Errorf("the pass has made the calls %q and left %+v, want %q and no further pass", got, out, want)
		}
	}
	q.completeNext("b")
}

func TestAPassReadsItsJobsAgainIfAnotherHasChangedTheFlow(t *testing.T) {
	t.Parallel()
	q := newQuiet(t, delayedStep("s0", 1, 0), delayedStep("s1", 1, 0, "s0"), delayedStep("s2", 1, 0, "s1"))
	q.onePass()
	hint, first := q.completeNext("a"), q.runner
	q.runner = NewRunner(q.client, nil)
	q.onePass(hint)
	q.runner = first // it still has the first job as unfinished in its memory
	q.onePass(hint)
	must(0, q.flow.Refresh(background))
	q.want("running, completed 1+0/1, running 0+0/1, blocked 0+0/1")
}

func TestTheMemoryForJobsIsBounded(t *testing.T) {
	t.Parallel()
	var r recall
	for i := range 2 * maxRecalledBytes / maxSharedBytes {
		r.put(fmt.Sprint(i), "A", knownJobs{0: {Data: strings.Repeat("x", maxSharedBytes)}})
		if len(r.byUID)*maxSharedBytes > maxRecalledBytes {
			t.Fatalf("the jobs of %d flows are kept", len(r.byUID))
		}
	}
	for uid := range r.byUID {
		if len(r.take(uid, "A")) != 1 {
			t.Errorf("the job of flow %s is gone", uid)
		}
	}
	if r.bytes != 0 {
		t.Errorf("%d bytes are counted without any flow", r.bytes)
	}
}

func TestAStepWhoseStartWasLostGoesOnWithoutAScan(t *testing.T) {
	t.Parallel()
	q := newQuiet(t, delayedStep("s0", 1, 0), delayedStep("s1", 1, 0, "s0"))
	q.onePass()
	first := q.completeNext("a")
	q.victim = store.FlowsName
	q.replicate()
	q.onePass(first)
	second := q.completeNext("a")
	q.failOver()

	out := q.onePass(first)
	if !slices.Equal(out.Hints, []string{second}) {
		t.Fatalf("the pass leaves the hints %v, want %s", out.Hints, second)
	}
	q.onePass(out.Hints...)
	must(0, q.flow.Refresh(background))
	q.want("completed, completed 1+0/1, completed 1+0/1")
}

func TestAnEnqueueRegistersAQueueThatRedisHasJustLost(t *testing.T) {
	t.Parallel()
	q := newQuiet(t, delayedStep("s0", 1, 0), delayedStep("s1", 1, 0, "s0"))
	q.onePass()
	hint, registry := q.completeNext("a"), q.store.Keys.Shared("queues")
	must(q.store.Redis.Del(background, registry).Result())
	must(q.store.Redis.HDel(background, q.store.Keys.Of("a", "meta"), "enqueued").Result())
	q.onePass(hint)
	if !q.store.Redis.SIsMember(background, registry, "a").Val() {
		t.Error("the queue is not registered")
	}
}
