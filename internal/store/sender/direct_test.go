package sender

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit/patient"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// plainJob returns a job with a new id and the default options.
func plainJob() *Job {
	terms := jobdata.Terms{Kind: "k", MaxAttempts: jobdata.DefaultMaxAttempts, Priority: jobdata.DefaultPriority}
	return &Job{Queue: jobdata.DefaultQueue, ID: newID(), Terms: terms}
}

// frozen returns the present value of an argument, because the sender reuses the memory behind it.
func frozen(arg any) any {
	switch v := arg.(type) {
	case *string:
		return *v
	case *opaque:
		return bytes.Clone(*v)
	}
	return arg
}

// directTry runs once in place of the call that a lone caller sends itself. copied is a copy of
// that call.
type directTry func(ctx context.Context, send func() error, copied []any) error

// onDirectTry is the hook for a directTry.
type onDirectTry struct{ next atomic.Pointer[directTry] }

func (*onDirectTry) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*onDirectTry) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *onDirectTry) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if h.next.Load() == nil || !strings.Contains(string(debug.Stack()), "sendDirectly(") {
			return next(ctx, cmd)
		}
		var copied []any
		for _, arg := range cmd.Args() {
			copied = append(copied, frozen(arg))
		}
		return (*h.next.Swap(nil))(ctx, func() error { return next(ctx, cmd) }, copied)
	}
}

// loneCaller returns a client whose next enqueue makes try on the caller's goroutine. Its queue has
// had two jobs, and is empty.
func loneCaller(t *testing.T, rdb redis.UniversalClient, try directTry) *Client {
	h := &onDirectTry{}
	rdb.AddHook(h)
	c := New(store.New(rdb, newID()), rdb, 10*time.Second)
	t.Cleanup(c.Close)
	for range 2 {
		c.sender(jobdata.DefaultQueue).lone = false // after a direct try that timed out, the next job makes none
		if err := c.Enqueue(t.Context(), plainJob()).Err; err != nil {
			t.Fatal(err)
		}
		c.running.Wait()
	}
	rdb.Del(t.Context(), c.store.Keys.List(jobdata.DefaultQueue, []string{"jobs", "fifo", "wake"})...)
	c.sender(jobdata.DefaultQueue).lone = true // also on a slow machine
	h.next.Store(&try)
	return c
}

func TestALoneCallerStoresItsJobOnce(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	faults := []string{"none", "lost reply", "lost request", "copy", "retired", "full", "stall", "next minute", "no script", "jobs", "fifo", "senders", "meta", "wake"}
	for _, fault := range faults {
		ctx, rdb := t.Context(), server.Client(t)
		var c *Client
		key := func(name string) string { return c.store.Keys.Of(jobdata.DefaultQueue, name) }
		var late []any
		var want error
		stored := int64(1)
		c = loneCaller(t, rdb, func(limited context.Context, send func() error, copied []any) error {
			switch late = copied; fault {
			case "none":
			case "lost reply": // and the job has ended before the repeat
				rdb.Do(ctx, copied...)
				rdb.Del(ctx, key("jobs"), key("fifo"), key("wake"))
				stored = 0
				return io.EOF
			case "lost request":
				return io.EOF
			case "copy":
				rdb.Do(ctx, copied...)
			case "retired":
				rdb.HSet(ctx, key("meta"), "retired", 1)
			case "stall":
				patient.Mark(server.Addr(), true)
				rdb.Do(ctx, copied...)
				<-limited.Done()
			case "next minute":
				copied[3+len(store.PushScript.Keys)+3] = "1"
				reply, err := store.PushScript.Call(ctx, rdb, copied)
				if reply.Status() != "DECLINED" {
					t.Errorf("a push of an earlier minute: %v, %v", reply, err)
				}
			case "no script":
				rdb.ScriptFlush(ctx)
			case "full":
				server.Config("maxmemory", "1")
				want, stored = jobdata.ErrFull, 0
			default:
				rdb.Set(ctx, key(fault), "foreign", 0)
				want, stored = jobdata.ErrWrongType, 0
			}
			if want != nil { // without the limit, which a slow machine could reach
				return rdb.Do(ctx, copied...).Err()
			}
			return send()
		})
		patient.Mark(server.Addr(), fault != "stall") // that try must keep its deadline
		err := c.Enqueue(ctx, plainJob()).Err
		if late == nil || !errors.Is(err, want) {
			t.Fatalf("%s: %v, want %v; the caller has sent %v", fault, err, want, late)
		}
		rdb.Do(ctx, late...)
		server.Config("maxmemory", "0")
		got := [3]int64{rdb.HLen(ctx, key("jobs")).Val(), rdb.LLen(ctx, key("fifo")).Val(), rdb.LLen(ctx, key("wake")).Val()}
		if got != [3]int64{stored, stored, stored} {
			t.Errorf("%s: jobs, fifo and wake have %v entries, want %d", fault, got, stored)
		}
		if counted := rdb.HGet(ctx, key("meta"), "enqueued").Val(); err == nil && counted != "3" {
			t.Errorf("%s: %s jobs are counted, want 3", fault, counted)
		}
	}
}

func TestCallersThatMeetALoneCallerAreServed(t *testing.T) {
	t.Parallel()
	rdb := redistest.Dedicated(t).Client(t)
	var c *Client
	var others sync.WaitGroup
	c = loneCaller(t, rdb, func(_ context.Context, send func() error, _ []any) error {
		for range 10 {
			m, l := c.enqueueOne(plainJob()), c.sender(jobdata.DefaultQueue)
			if err := l.begin(t.Context(), m); err != nil {
				return err
			}
			others.Go(func() { _, _ = l.await(t.Context(), m) })
		}
		return send()
	})
	if err := c.Enqueue(t.Context(), plainJob()).Err; err != nil {
		t.Fatal(err)
	}
	others.Wait()
	c.running.Wait()
	if n := rdb.LLen(t.Context(), c.store.Keys.Of(jobdata.DefaultQueue, "fifo")).Val(); n != 11 || c.sender(jobdata.DefaultQueue).lone {
		t.Errorf("%d jobs wait, want 11; the next caller counts as lone: %v", n, c.sender(jobdata.DefaultQueue).lone)
	}
}

func TestACancelledLoneCallerDoesNotWaitForRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	ctx, cancel := context.WithCancel(t.Context())
	admin := server.Client(t)
	c := loneCaller(t, server.Client(t), func(_ context.Context, send func() error, _ []any) error {
		admin.Do(ctx, "client", "pause", time.Hour.Milliseconds(), "write")
		cancel()
		return send()
	})
	patient.Mark(server.Addr(), false)
	err := c.Enqueue(ctx, plainJob()).Err
	patient.Mark(server.Addr(), true)
	admin.ClientUnpause(t.Context())
	if !errors.Is(err, jobdata.ErrUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want an unknown outcome of a cancelled call", err)
	}
}

func TestASenderOutlivesAPanicOfAHook(t *testing.T) {
	t.Parallel()
	c := loneCaller(t, redistest.Dedicated(t).Client(t), func(context.Context, func() error, []any) error { panic("in a hook") })
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the panic has not reached the caller")
			}
		}()
		c.Enqueue(t.Context(), plainJob())
	}()
	if err := c.Enqueue(t.Context(), plainJob()).Err; err != nil {
		t.Error(err)
	}
}
