package demo

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/hookserver"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// The producer creates the demo's load: up to about 40 webhooks a second, or more for a large input. About half
// of the webhooks get a delay. With each webhook it draws a random plan that tells the receiver how to answer. Slow answers
// ensure that a kill interrupts running jobs, errors cause retries, and refusals cause dead jobs. The producer
// records each accepted webhook with its plan, so that the verdict knows what should have happened.

// queueName is the queue that the demo uses.
const queueName = queue.DefaultQueue

// accepted is a webhook that Enqueue has accepted.
type accepted struct {
	id     string
	number int       // identifies the webhook at the receiver
	due    time.Time // the due time that Redis stored; zero without a delay
	plan   plan
}

// producer enqueues webhooks until it is told to stop, but enqueues every message of the input at least once. It
// limits the number of unfinished webhooks that have no delay, so that slots stay free for the delayed webhooks.
type producer struct {
	jobs      *queue.Client
	receiver  *receiver
	messages  []message
	every     time.Duration // mean time between two webhooks
	open      int           // the most unfinished webhooks without a delay
	delayed   float64       // the share of webhooks that get a delay
	latestDue time.Duration // no webhook is due later than this after the start
	rng       *rand.Rand

	mu       sync.Mutex
	accepted []accepted
}

// Delays are drawn from this span.
const shortestDelay, longestDelay = 2 * time.Second, 20 * time.Second

// newProducer returns a producer for three nodes with 10 slots each. Webhooks without a delay occupy at most 12
// slots, which leaves room even when a killed node reduces the cluster to 20.
func newProducer(jobs *queue.Client, r *receiver, messages []message) *producer {
	return &producer{
		jobs: jobs, receiver: r, messages: messages,
		every: min(25*time.Millisecond, 24*time.Second/time.Duration(len(messages))),
		open:  12, delayed: 0.5, latestDue: 30 * time.Second,
		rng: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
	}
}

// run enqueues until ctx ends, or until the channel "enough" is closed and every message was enqueued.
func (f *producer) run(ctx context.Context, enough <-chan struct{}) error {
	begun := time.Now()
	treatments := treatmentsAt(float64(time.Second) / float64(f.every))
	once := 0 // how many webhooks without a delay were accepted
	for n := 0; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(f.every/2 + time.Duration(f.rng.Int64N(int64(f.every)))):
		}
		if n >= len(f.messages) && isClosed(enough) {
			return nil
		}
		delay := f.delay(time.Since(begun))
		if delay == 0 && once-f.receiver.counts().doneOnce >= f.open {
			continue
		}
		if err := f.enqueue(ctx, treatments.draw(f.rng, f.messages[n%len(f.messages)], delay)); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		n++
		if delay == 0 {
			once++
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// delay returns a random delay for the next webhook, 0 for none.
func (f *producer) delay(elapsed time.Duration) time.Duration {
	longest := min(longestDelay, f.latestDue-elapsed)
	if longest <= shortestDelay || f.rng.Float64() >= f.delayed {
		return 0
	}
	return shortestDelay + time.Duration(f.rng.Int64N(int64(longest-shortestDelay)))
}

// enqueue enqueues one webhook with the plan p. It allows 20 attempts, which is enough for every plan even if a
// killed node costs some. It also caps the backoff at a minute, because the default backoff of webhooks would take
// hours.
func (f *producer) enqueue(ctx context.Context, p plan) error {
	number := f.receiver.expect(p)
	payload, err := webhook.Request{
		URL: f.receiver.url(number), Headers: map[string]string{"Demo-Event": p.message.event},
		Body: p.message.body, TimeoutMS: 10_000,
	}.Payload()
	if err != nil {
		return fmt.Errorf("webhook %s: %w", p.message.event, err)
	}
	id, err := f.jobs.Enqueue(ctx, queue.Request{
		Kind: webhook.Kind.Name(), Payload: payload,
		JobOptions: queue.JobOptions{Queue: queueName, Delay: p.delay, MaxAttempts: 20, Backoff: queue.Backoff{Max: time.Minute}, Timeout: 20 * time.Second},
	})
	if err != nil {
		return err
	}
	w := accepted{id: id, number: number, plan: p}
	if p.delay > 0 {
		record, err := f.jobs.Job(ctx, queueName, id)
		if err != nil {
			return fmt.Errorf("due time: %w", err)
		}
		w.due = record.DueAt
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.accepted = append(f.accepted, w)
	return nil
}

// all returns the webhooks that were accepted so far.
func (f *producer) all() []accepted {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.accepted)
}

// count returns how many webhooks were accepted so far.
func (f *producer) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.accepted)
}

// answer is how the receiver treats one arrival.
type answer = hookserver.Answer

// accepts reports whether the receiver takes the webhook.
func accepts(a answer) bool { return a.Status >= 200 && a.Status < 300 }

// refusals are statuses after which a webhook is not tried again.
var refusals = []int{http.StatusGone, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity}

// isFinal reports whether the answer refuses the webhook for good, so that no further attempt follows.
func isFinal(a answer) bool { return slices.Contains(refusals, a.Status) }

var taken = answer{Status: http.StatusOK}

// plan says when one webhook is due, and how the receiver answers each of its arrivals.
type plan struct {
	message message
	delay   time.Duration // 0: at once
	answers []answer      // the answers to the first arrivals
	then    answer        // the answer to all later arrivals
}

// refused reports whether the receiver will refuse the webhook for good.
func (p plan) refused() bool { return isFinal(p.then) }

// answer returns the answer to arrival n, counted from 0.
func (p plan) answer(n int) answer {
	if n < len(p.answers) {
		return p.answers[n]
	}
	return p.then
}

// treatments are the shares of webhooks, 0 to 1, that the receiver treats in each way.
type treatments struct {
	slow, fails, busy, failsTwice, refuses float64
}

// treatmentsAt returns the shares for a given rate of webhooks. Above 25 a second the shares shrink, so that there
// are always about 4 slow webhooks a second. That is enough for a kill to hit running jobs, and few enough to leave
// slots free.
func treatmentsAt(perSecond float64) treatments {
	few := min(25/perSecond, 1)
	return treatments{slow: 0.28 * few, fails: 0.08 * few, busy: 0.06 * few, failsTwice: 0.02 * few, refuses: 0.04 * few}
}

// A slow answer takes between 1 and 3 seconds. Other answers take up to 15 ms.
const (
	slowest = 3 * time.Second
	slow    = time.Second
	moment  = 15 * time.Millisecond
)

// draw returns a random plan for a message. Delayed webhooks are rarely slow, because
// they are there to measure lateness.
func (m treatments) draw(rng *rand.Rand, l message, delay time.Duration) plan {
	p := plan{message: l, delay: delay, then: taken}
	quick := answer{Status: http.StatusOK, Wait: time.Duration(rng.Int64N(int64(moment)))}
	slowShare := m.slow
	if delay > 0 {
		slowShare /= 4
	}
	switch x := rng.Float64(); {
	case x < slowShare:
		p.answers = []answer{{Status: http.StatusOK, Wait: slow + time.Duration(rng.Int64N(int64(slowest-slow)))}}
		return p
	case x < slowShare+m.fails:
		p.answers = []answer{{Status: http.StatusInternalServerError}}
	case x < slowShare+m.fails+m.busy:
		p.answers = []answer{{Status: http.StatusTooManyRequests, RetryAfter: 1}}
	case x < slowShare+m.fails+m.busy+m.failsTwice:
		p.answers = []answer{{Status: http.StatusInternalServerError}, {Status: http.StatusServiceUnavailable}}
	case x < slowShare+m.fails+m.busy+m.failsTwice+m.refuses:
		p.then = answer{Status: refusals[rng.IntN(len(refusals))]}
		return p
	}
	p.answers = append(p.answers, quick)
	return p
}
