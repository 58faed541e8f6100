package overview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const patience = 30 * time.Second

func TestMain(m *testing.M) { redistest.Main(m) }

// space is a namespace with a session that runs its jobs by hand.
type space struct {
	*queue.Client
	t       *testing.T
	ctx     context.Context
	session *jobrun.Session
	reader  *reader
}

func newSpace(t *testing.T, rdb redis.UniversalClient) *space {
	c := must(queue.New(rdb, queue.Options{Prefix: redistest.Prefix(t)}))
	t.Cleanup(func() { _ = c.Close() })
	return &space{c, t, t.Context(), must(jobrun.NewSession(store.Of(c), "n1-a")), newReader(batchingClient(t.Context(), c, &budget{}))}
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

var check = testkit.NoError

func (s *space) enqueue(n int, o queue.JobOptions) {
	for range n {
		must(s.Enqueue(s.ctx, queue.Request{Kind: "send", JobOptions: o}))
	}
}

// kill makes n dead jobs in a queue without waiting ones. Their errors are text and a number.
func (s *space) kill(name string, n int, text string) {
	s.enqueue(n, queue.JobOptions{Queue: name})
	for n > 0 {
		var results []*jobrun.Result
		for _, claim := range must(s.session.Fetch(s.ctx, name, jobrun.Fetch{Want: min(n, 100)})).Claims {
			results, n = append(results, claim.Settle("n1", queue.Discard(errors.New(fmt.Sprint(text, " ", n))))), n-1
		}
		must(s.session.Fetch(s.ctx, name, jobrun.Fetch{Settle: results}))
	}
}

// read polls once and finishes all tasks. It also returns the number of commands of the poll.
func (s *space) read() (*Snapshot, int64) {
	var commands atomic.Int64
	ctx := context.WithValue(s.ctx, counterKey{}, &commands)
	check(s.reader.poll(ctx, nil))
	polled := commands.Load()
	check(s.reader.work(ctx, func(int) bool { return true }))
	return s.reader.snapshot(nil), polled
}

func (s *space) snapshot() *Snapshot {
	snapshot, _ := s.read()
	return snapshot
}

func has(problems []Problem, key string) bool {
	return slices.ContainsFunc(problems, func(p Problem) bool { return p.Key == key })
}

type onlyQueue string

func (onlyQueue) AllQueues() bool           { return false }
func (q onlyQueue) MayUse(name string) bool { return name == string(q) }
