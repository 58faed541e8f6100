package overview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// addSuspects enqueues jobs that have just seen their second crash.
func (w *world) addSuspects(n int) {
	for range n {
		id := must(w.Enqueue(w.ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail"}}))
		w.redis.HSet(store.Of(w).Key("mail", "tries"), id, fmt.Sprintf("0 2 0 2\n%d 1 n1 stalled \"its node died\"", w.now.UnixMilli()))
	}
}

// postponeSuspects lets time pass. Then a node without a free place asks for jobs.
func (w *world) postponeSuspects(after time.Duration) {
	w.pass(after)
	w.exchange(jobrun.Fetch{Want: 100})
}

func TestManySuspectsThatWaitAreNamedWithoutAdviceToAddWorkers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addSuspects(30)
	w.postponeSuspects(time.Second)
	w.want("", "")
	for _, later := range []time.Duration{10 * time.Second, 20 * time.Minute} { // by then they are stuck too
		w.postponeSuspects(later)
		if p := w.want("suspects:mail", "At least 30 jobs in mail wait for their turn after two crashes.")[0]; strings.Contains(p.Advice, "add") {
			t.Errorf("the advice is %q", p.Advice)
		}
	}
	w.pass(10 * time.Second)
	w.exchange(jobrun.Fetch{Want: 25, Suspects: jobrun.Room{Free: 25, All: 25}})
	w.postponeSuspects(0)
	w.want("stuck:mail:suspect", "it starts after other suspects")
}

func TestSuspectsThatAreDueForAMomentAreNoBacklog(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addSuspects(30)
	w.postponeSuspects(2 * time.Minute)
	w.pass(945 * time.Millisecond)
	if q := must(w.Queue(w.ctx, "mail")); q.Waiting == 0 || q.Waiting > q.Delayed {
		t.Fatalf("%d wait and %d are delayed, want a few to be due", q.Waiting, q.Delayed)
	}
	w.want("suspects:mail", "")
}
