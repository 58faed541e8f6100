package demo

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/hookserver"
)

// The receiver is the HTTP server to which the demo's webhooks go. It plays an unreliable customer, who answers
// each webhook as the producer has planned: at once, slowly, or with an error. It also records every request. That
// record is the demo's proof of delivery, because it does not depend on what the nodes report.

// tally counts what the receiver did. In the field "done", a webhook counts once, however often it arrives.
type tally struct {
	arrivals int
	taken    int // webhooks that were answered with 2xx
	refused  int // webhooks that were refused for good
	faults   int // answers that ask for another attempt
	done     int // the sum of taken and refused
	doneOnce int // the part of done that had no delay
}

// receiver is the endpoint of all webhooks. Each webhook has a number, which is part of its URL. Call expect before
// enqueuing a webhook, so that its first arrival finds its plan.
type receiver struct {
	listener net.Listener
	server   *hookserver.Server

	// Guarded by server.Locked.
	plans []plan
	came  []int  // by number, how often the webhook has arrived
	done  []bool // by number, whether it was taken or refused for good
	tally tally
}

// newReceiver listens on a free port of 127.0.0.1. The receiver answers only after run is called.
func newReceiver() (*receiver, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("receiver: %w", err)
	}
	r := &receiver{listener: l}
	r.server = &hookserver.Server{Plan: r.plan, Done: r.answered}
	return r, nil
}

func (r *receiver) addr() string { return r.listener.Addr().String() }

// url returns the address of the webhook with the given number.
func (r *receiver) url(number int) string {
	return "http://" + r.addr() + "/hooks/" + strconv.Itoa(number)
}

// numberOf returns the webhook's number from the URL of a call, or -1 if the URL does not have the form that url
// makes.
func numberOf(c *hookserver.Call) int {
	digits, ok := strings.CutPrefix(c.URL, "/hooks/")
	n, err := strconv.Atoi(digits)
	if !ok || err != nil || n < 0 {
		return -1
	}
	return n
}

// run serves until ctx ends.
func (r *receiver) run(ctx context.Context) error { return r.server.Run(ctx, r.listener) }

// expect stores the plan of the next webhook, and returns the number of that webhook.
func (r *receiver) expect(p plan) (number int) {
	r.server.Locked(func() {
		number = len(r.plans)
		r.plans, r.came, r.done = append(r.plans, p), append(r.came, 0), append(r.done, false)
	})
	return number
}

// plan counts the arrival of a call, and returns the answer that was planned for it.
func (r *receiver) plan(c *hookserver.Call) answer {
	r.tally.arrivals++
	n := numberOf(c)
	if n < 0 || n >= len(r.plans) {
		return answer{Status: http.StatusNotFound}
	}
	r.came[n]++
	return r.plans[n].answer(r.came[n] - 1)
}

// answered counts an answer that reached its caller.
func (r *receiver) answered(c *hookserver.Call) {
	n := numberOf(c)
	switch {
	case n < 0 || n >= len(r.plans):
		return
	case !accepts(c.Answer) && !isFinal(c.Answer):
		r.tally.faults++
		return
	case r.done[n]:
		return
	}
	r.done[n] = true
	r.tally.done++
	if r.plans[n].delay == 0 {
		r.tally.doneOnce++
	}
	if accepts(c.Answer) {
		r.tally.taken++
	} else {
		r.tally.refused++
	}
}

// counts returns the tally so far.
func (r *receiver) counts() (t tally) {
	r.server.Locked(func() { t = r.tally })
	return t
}

// seen returns all calls so far, in their order.
func (r *receiver) seen() []hookserver.Call {
	return r.server.Calls(func(*hookserver.Call) bool { return true })
}

// missing returns how many of these ids have not arrived after the time since.
func (r *receiver) missing(ids []string, since time.Time) int {
	return without(ids, r.server.Calls(hookserver.After(since)))
}

// unfinished returns how many of these ids are neither taken nor refused.
func (r *receiver) unfinished(ids []string) int {
	return without(ids, r.server.Calls(func(c *hookserver.Call) bool {
		n := numberOf(c)
		return n >= 0 && n < len(r.done) && r.done[n]
	}))
}

// without counts the ids that appear in none of the calls.
func without(ids []string, calls []hookserver.Call) int {
	left := make(map[string]bool, len(ids))
	for _, id := range ids {
		left[id] = true
	}
	for _, c := range calls {
		delete(left, c.ID)
	}
	return len(left)
}
