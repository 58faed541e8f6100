package node

import (
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

func TestPollsGetJobsFromARedisThatIsSlowerThanTheirWait(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h := newTestCluster(t)
		p, c := startProxy(t, h.url), h.config("a")
		c.Redis, c.Workers, c.DrainTimeout = p.url(), NoWorkers, time.Millisecond
		n := h.start(c, func(*Node) {})
		eventually(t, patience, "it is ready", func() bool { return n.ready() == nil })
		for range 20 {
			h.enqueue("thumb", "1")
		}
		n.Lease(t, nil) // Redis has the script now
		p.holdReplies(func(request string) <-chan struct{} {
			if !isExchange(request) {
				return nil
			}
			late := make(chan struct{})
			time.AfterFunc(1200*time.Millisecond, func() { close(late) })
			return late
		})
		defer p.holdReplies(nil)
		var polls sync.WaitGroup
		for i := range 4 {
			polls.Go(func() {
				if got := n.Lease(t, func(r *pull.Request) { r.Wait = time.Second }); len(got) != 1 {
					t.Errorf("poll %d has got %d jobs", i, len(got))
				}
			})
			pass(10 * time.Millisecond)
		}
		polls.Wait()
	})
}
