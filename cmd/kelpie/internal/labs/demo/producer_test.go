package demo

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// newTestProducer feeds a miniredis, with a receiver that nobody serves.
func newTestProducer(t *testing.T, messages ...message) *producer {
	t.Helper()
	rdb, err := queue.Connect("redis://" + miniredis.RunT(t).Addr())
	if err != nil {
		t.Fatal(err)
	}
	jobs, err := queue.New(rdb, queue.Options{Prefix: "producer"})
	if err != nil {
		t.Fatal(err)
	}
	r, err := newReceiver()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.listener.Close()
		if err := jobs.Close(); err != nil {
			t.Error(err)
		}
		if err := rdb.Close(); err != nil {
			t.Error(err)
		}
	})
	f := newProducer(jobs, r, messages)
	f.every = time.Millisecond
	return f
}

func aMessage(body string) message {
	return message{event: "e", body: []byte(body), sum: sha256.Sum256([]byte(body))}
}

func TestTheProducerLeavesSlotsFree(t *testing.T) {
	t.Parallel()
	f := newTestProducer(t, aMessage(`{ "n":18446744073709551615 }`), aMessage(`[]`))
	f.open = 3
	enough, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- f.run(t.Context(), enough) }()
	if err := await(t.Context(), func() (bool, error) { return f.count() >= 40, nil }); err != nil {
		t.Fatal(err)
	}
	close(enough)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	once := 0
	for i, p := range f.all() {
		if p.number != i || string(p.plan.message.body) != string(f.messages[i%2].body) {
			t.Errorf("webhook %d is number %d with %q", i, p.number, p.plan.message.body)
		}
		if p.plan.delay == 0 {
			once++
		}
		if wait := time.Until(p.due); p.due.IsZero() != (p.plan.delay == 0) || p.plan.delay > 0 && (p.plan.delay < shortestDelay || wait > longestDelay) {
			t.Errorf("webhook %d with a delay of %v is due in %v", i, p.plan.delay, wait)
		}
	}
	if once != f.open {
		t.Errorf("%d without delay were sent while none was finished, want %d", once, f.open)
	}
}

func TestTheProducerKeepsTheBytesAndTheDueTime(t *testing.T) {
	t.Parallel()
	const body = `{ "n":18446744073709551615, "s":"\u00e9 東" }`
	f := newTestProducer(t, aMessage(body))
	if err := f.enqueue(t.Context(), plan{message: f.messages[0], delay: 10 * time.Second, then: taken}); err != nil {
		t.Fatal(err)
	}
	p := f.all()[0]
	record, err := f.jobs.Job(t.Context(), queueName, p.id)
	if err != nil || record.State != queue.Delayed || !record.DueAt.Equal(p.due) {
		t.Errorf("record %+v, %v, want it delayed until %v", record, err, p.due)
	}
	var r webhook.Request
	if err := r.UnmarshalJSON(record.Payload); err != nil || string(r.Body) != body || r.URL != f.receiver.url(0) || r.Headers["Demo-Event"] != "e" {
		t.Errorf("the node will send %+v, %v", r, err)
	}
}

func TestEveryMessageIsSentOnce(t *testing.T) {
	t.Parallel()
	var messages []message
	for range 60 {
		messages = append(messages, aMessage("{}"))
	}
	f := newTestProducer(t, messages...)
	f.open = 1000
	enough := make(chan struct{})
	close(enough) // from the start
	if err := f.run(t.Context(), enough); err != nil || f.count() != len(messages) {
		t.Errorf("run = %v after %d webhooks, want all %d", err, f.count(), len(messages))
	}
}

func TestNothingIsDelayedPastTheEnd(t *testing.T) {
	t.Parallel()
	f := newProducer(nil, nil, []message{{}})
	for _, elapsed := range []time.Duration{0, 5 * time.Second, 15 * time.Second, 27 * time.Second, 28 * time.Second, time.Hour} {
		for range 200 {
			if d := f.delay(elapsed); d != 0 && (d < shortestDelay || d > longestDelay || elapsed+d > f.latestDue) {
				t.Fatalf("after %v a delay of %v", elapsed, d)
			}
		}
	}
}
