package main

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// benchCase is one kind of trial. Most fields are flags of the program load.
type benchCase struct {
	name, title string
	trial       string

	workers, queues, callers int
	clients, bytes           int // 0: one client, and payloads of 200 bytes
	handler                  time.Duration
	backlog                  int // a trial ends early if it is nearly used up
	warmUp, window           time.Duration

	withPeers   bool
	slowReplica time.Duration // the time of a sync on one replica
}

const (
	ms       = time.Millisecond
	shortJob = 10 * ms

	callCase   = "enqueue" // its median is the time of a call
	serveTrial = "serve"   // a TypeScript worker runs the jobs
)

var cases = []benchCase{
	{name: callCase, title: "one caller enqueues", trial: "enqueue", callers: 1, warmUp: 300 * ms, window: 1500 * ms, withPeers: true},
	{name: "enqueue-50", title: "50 callers enqueue", trial: "enqueue", callers: 50, warmUp: 300 * ms, window: 1500 * ms, withPeers: true},
	{name: "clients-20", title: "20 clients enqueue", trial: "enqueue", callers: 20, clients: 20, warmUp: 600 * ms, window: 2000 * ms},
	{name: "clients-20-10k", title: "the same with 10 KB", trial: "enqueue", callers: 20, clients: 20, bytes: 10_000, warmUp: 600 * ms, window: 2000 * ms},
	{name: "start", title: "start at 200 jobs a second", trial: "start", workers: 10, warmUp: 600 * ms, window: 4000 * ms, withPeers: true},
	{name: "start-20q", title: "the same with 20 queues", trial: "start", workers: 10, queues: 20, warmUp: 600 * ms, window: 4000 * ms},
	{name: "busy-10", title: "10 workers, jobs of 10 ms", trial: "drain", workers: 10, handler: shortJob, backlog: 4000, warmUp: 600 * ms, window: 2000 * ms, withPeers: true},
	{name: "busy-100", title: "100 workers, jobs of 10 ms", trial: "drain", workers: 100, handler: shortJob, backlog: 32_000, warmUp: 600 * ms, window: 2000 * ms, withPeers: true},
	{name: "busy-10-20q", title: "10 workers, jobs of 10 ms, 20 queues", trial: "drain", workers: 10, queues: 20, handler: shortJob, backlog: 4000, warmUp: 600 * ms, window: 2000 * ms},
	{name: "busy-100-20q", title: "100 workers, jobs of 10 ms, 20 queues", trial: "drain", workers: 100, queues: 20, handler: shortJob, backlog: 32_000, warmUp: 600 * ms, window: 2000 * ms},
	{name: "busy-ts", title: "TypeScript, concurrency 10, jobs of 10 ms", trial: serveTrial, workers: 10, handler: shortJob, backlog: 5000, warmUp: 1500 * ms, window: 2000 * ms},
	{name: "drain-10", title: "10 workers, empty handlers", trial: "drain", workers: 10, backlog: 40_000, warmUp: 600 * ms, window: 2000 * ms, withPeers: true},
	{name: "drain-100", title: "100 workers, empty handlers", trial: "drain", workers: 100, backlog: 80_000, warmUp: 400 * ms, window: 2000 * ms, withPeers: true},
	{name: "drain-ts", title: "TypeScript, concurrency 10, empty handlers", trial: serveTrial, workers: 10, backlog: 50_000, warmUp: 1500 * ms, window: 2000 * ms},
	{name: "once", title: "100 workers, jobs with 10 steps of Once", trial: "once", workers: 100, backlog: 8000, warmUp: 600 * ms, window: 3000 * ms},
	{name: "flows", title: "50 flows, each a chain of 10 steps", trial: "flows", workers: 100, callers: 50, warmUp: 1500 * ms, window: 4000 * ms},
	{name: "slow-replica", title: "one caller enqueues, a replica syncs in 90 ms", trial: "enqueue", callers: 1, slowReplica: 90 * ms, warmUp: 1000 * ms, window: 2000 * ms},
	// Two syncs of 90 ms in a row pass the time-out of a confirmation, and the replica then counts as down. Two of 40 ms do not.
	{name: "slow-replica-40", title: "the same with 40 ms", trial: "enqueue", callers: 1, slowReplica: 40 * ms, warmUp: 1000 * ms, window: 2000 * ms},
}

// selectCases returns the named cases and callCase, or all without names.
func selectCases(names []string) ([]benchCase, error) {
	for _, name := range names {
		if !slices.ContainsFunc(cases, func(c benchCase) bool { return c.name == name }) {
			return nil, fmt.Errorf("case %q: unknown; -list has them", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(cases), func(c benchCase) bool {
		return len(names) > 0 && c.name != callCase && !slices.Contains(names, c.name)
	}), nil
}

// shorten makes a case for -quick. Its window stays long enough for a slow call to end in it.
func (c *benchCase) shorten() {
	c.backlog /= 10
	c.warmUp /= 10
	c.window /= 2
}

func (c benchCase) loadArgs() []string {
	return []string{
		"-trial", c.trial, "-workers", strconv.Itoa(max(c.workers, 1)), "-queues", strconv.Itoa(max(c.queues, 1)),
		"-callers", strconv.Itoa(c.callers), "-handler", c.handler.String(), "-backlog", strconv.Itoa(c.backlog),
		"-clients", strconv.Itoa(max(c.clients, 1)), "-bytes", strconv.Itoa(max(c.bytes, 200)),
		"-warm-up", c.warmUp.String(), "-window", c.window.String(),
	}
}

func (c benchCase) workerArgs() []string {
	return []string{
		strconv.Itoa(c.workers), fmt.Sprint(c.handler.Milliseconds()), strconv.Itoa(c.backlog),
		fmt.Sprint(c.warmUp.Milliseconds()), fmt.Sprint(c.window.Milliseconds()),
	}
}
