// Package testpull plays pull workers for the tests of a node and of its session. They call the
// node's service directly, without HTTP.
package testpull

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// patience is for what takes a moment on an idle machine.
const patience = 30 * time.Second

// Gateway is a node as pull workers see it.
type Gateway struct{ Service pull.Service }

// Lease polls with the given changes to a request for one job of the default queue. It fails
// the test if no job comes, unless change sets another wait.
func (g Gateway) Lease(t *testing.T, change func(*pull.Request)) []*jobrun.Claim {
	t.Helper()
	r := pull.Request{Queues: []string{"default"}, Max: 1, Wait: patience, Silence: time.Hour, Worker: "w1"}
	if change != nil {
		change(&r)
	}
	claims, err := g.Service.Lease(t.Context(), r)
	if err != nil || len(claims) == 0 && r.Wait == patience {
		t.Fatalf("leased %d jobs: %v", len(claims), err)
	}
	return claims
}

// Settle sends the result of a job.
func (g Gateway) Settle(t *testing.T, c *jobrun.Claim, result error) store.Ack {
	t.Helper()
	acks, err := g.Service.Settle(t.Context(), []pull.Settlement{{Lease: pull.LeaseOf(c), Err: result}})
	testkit.Check(t, err)
	return acks[0]
}

// Beat sends a heartbeat for a job.
func (g Gateway) Beat(t *testing.T, c *jobrun.Claim) store.Ack {
	t.Helper()
	acks, err := g.Service.Heartbeat(t.Context(), []pull.Heartbeat{{Lease: pull.LeaseOf(c)}})
	testkit.Check(t, err)
	return acks[0]
}

// PollOf changes a request to that of a worker for up to 8 jobs of a queue.
func PollOf(worker, name string, silence time.Duration) func(*pull.Request) {
	return func(r *pull.Request) { r.Worker, r.Queues, r.Max, r.Silence = worker, []string{name}, 8, silence }
}

// DurablePoll changes a request to one for a durable lease. The name "" keeps its queue.
func DurablePoll(name string, silence time.Duration) func(*pull.Request) {
	return func(r *pull.Request) {
		r.Durable, r.Silence = true, silence
		if name != "" {
			r.Queues = []string{name}
		}
	}
}

// Jobs brings jobs into the states that tests of pull workers begin with.
type Jobs struct {
	T      *testing.T
	Client *queue.Client
}

func (j Jobs) enqueue(o queue.JobOptions) string {
	j.T.Helper()
	id, err := j.Client.Enqueue(j.T.Context(), queue.Request{Kind: "thumb", Payload: []byte("1"), JobOptions: o})
	testkit.Check(j.T, err)
	return id
}

// LeaseFrom enqueues a job in an empty queue, and leases it.
func (j Jobs) LeaseFrom(g Gateway, name string, silence time.Duration) *jobrun.Claim {
	j.enqueue(queue.JobOptions{Queue: name})
	return g.Lease(j.T, func(r *pull.Request) { r.Queues, r.Silence = []string{name}, silence })[0]
}

// LeaseDurable is LeaseFrom for a durable lease.
func (j Jobs) LeaseDurable(g Gateway, silence time.Duration, o queue.JobOptions) *jobrun.Claim {
	j.enqueue(o)
	return g.Lease(j.T, DurablePoll(o.Queue, silence))[0]
}

// Crashed enqueues a job in an empty queue, and lets some workers go silent with it.
func (j Jobs) Crashed(g Gateway, name string, crashes int) (id string) {
	id = j.enqueue(queue.JobOptions{Queue: name, MaxAttempts: 3})
	for i := range crashes {
		j.Crash(g, "gone", name, id, i+1)
	}
	return id
}

// Crash lets a worker lease a job and go silent, and waits until the job has seen so many crashes.
// It does not wait for the poll's answer. On a busy machine the lease of 1 ms can end before the
// node has answered, and the poll then goes on waiting for another job.
func (j Jobs) Crash(g Gateway, worker, name, id string, stalls int) queue.Record {
	j.T.Helper()
	ctx, cancel := context.WithCancel(j.T.Context())
	var poll sync.WaitGroup
	defer poll.Wait()
	defer cancel()
	poll.Go(func() {
		r := pull.Request{Wait: patience}
		PollOf(worker, name, time.Millisecond)(&r)
		if _, err := g.Service.Lease(ctx, r); err != nil {
			j.T.Errorf("the poll of %s: %v", worker, err)
		}
	})
	return j.AwaitStalls(name, id, stalls)
}

// AwaitStalls waits until a job has seen so many crashes.
func (j Jobs) AwaitStalls(name, id string, stalls int) (r queue.Record) {
	j.T.Helper()
	testkit.Within(j.T, patience, "the crash is noted", func() bool {
		r, _ = j.Client.Job(j.T.Context(), name, id)
		return r.Stalls == stalls
	})
	return r
}

// Orphan lets a session without a node lease the next job of a queue. The node can then die at
// any moment of the test.
func (j Jobs) Orphan(session, name string, silence time.Duration) *jobrun.Claim {
	j.T.Helper()
	ctx, s := j.T.Context(), store.Of(j.Client)
	own := testkit.Must(jobrun.NewSession(s, session))
	own.Sequence(name).N = time.Now().UnixMicro()
	reply, err := own.Fetch(ctx, name, jobrun.Fetch{Want: 1, Suspects: jobrun.Room{Free: 1, All: 1}})
	if err != nil || len(reply.Claims) != 1 {
		j.T.Fatalf("claim: %+v, %v", reply, err)
	}
	c := reply.Claims[0]
	terms := &store.LeaseTerms{Silence: silence, Deadline: reply.At.Add(c.Timeout)}
	if acks, err := s.Report(ctx, name, []store.Report{{ID: c.ID, Token: c.Token(), Worker: "w1", Terms: terms}}); string(acks) != "O" {
		j.T.Fatalf("terms: %s, %v", acks, err)
	}
	return c
}

// EndSession sends the last heartbeat of a session. If it runs, it is lost.
func (j Jobs) EndSession(session string) {
	j.T.Helper()
	_, err := store.Of(j.Client).Heartbeat(j.T.Context(), store.Heartbeat{Session: session, Bye: true})
	testkit.Check(j.T, err)
}

// Traces lists the keys of the default queue that know an id.
func (j Jobs) Traces(id string) (found []string) {
	j.T.Helper()
	ctx, s := j.T.Context(), store.Of(j.Client)
	keys, err := s.Redis.Keys(ctx, s.Keys.Of("default", "*")).Result()
	testkit.Check(j.T, err)
	for _, key := range keys {
		var names []string
		switch s.Redis.Type(ctx, key).Val() {
		case "hash":
			for k, v := range s.Redis.HGetAll(ctx, key).Val() {
				names = append(names, k, v)
			}
		case "zset":
			names = s.Redis.ZRange(ctx, key, 0, -1).Val()
		case "set":
			names = s.Redis.SMembers(ctx, key).Val()
		}
		if slices.Contains(names, id) {
			found = append(found, key)
		}
	}
	return found
}
