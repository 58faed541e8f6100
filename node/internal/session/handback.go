package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// In the last part of a stop, the node returns its unfinished jobs to their queues, so that other nodes can start
// them at once. Each fetcher (the loop of one queue) sends its remaining results, and then a last request, the
// goodbye. Redis may be slow or down at that moment, and the node must still exit. So it waits for up to 10 s while
// Redis responds, and for only 2 s while it does not. If replies wait for a replica, it also allows a silent Redis
// the 10 s, because a failover may be under way. It then reports which jobs it could not return.

const (
	handBackBound = 10 * time.Second       // for returning all jobs while Redis responds
	handBackLeast = 2 * time.Second        // the limit while Redis does not respond, and after a second signal
	handBackCall  = time.Second            // for one call, so that there is time to repeat it if its reply is lost
	askEvery      = 250 * time.Millisecond // between probes of Redis
	askFor        = 400 * time.Millisecond // the timeout of a probe
)

// handBack returns the jobs that still run to their queues, and waits until all fetchers have said goodbye. Its
// result lists the jobs that Redis did not take in time, and is nil if there are none.
func (s *Session) handBack(fetching *sync.WaitGroup, stopHard func()) *LeftBehind {
	for _, f := range s.allFetchers() {
		f.jobs.releaseAll()
	}
	s.enter(PhaseHandBack)
	done := make(chan struct{})
	go func() { fetching.Wait(); close(done) }()
	all, silent := s.awaitHandBack(done)
	if all {
		return nil
	}
	stopHard()
	if silent >= handBackLeast {
		s.env.Redis.Close() // the only way to end calls without a reply
	}
	<-done // bounded by the time-out of one call
	return s.unreturnedJobs()
}

// awaitHandBack waits until done is closed, or until further waiting is pointless. It returns whether all fetchers
// have ended, and for how long Redis has not answered.
func (s *Session) awaitHandBack(done <-chan struct{}) (all bool, silent time.Duration) {
	began := time.Now()
	heard, asked := began, began.Add(handBackLeast/2) // usually the fetchers end before the first probe
	poll := time.Tick(20 * time.Millisecond)
	for {
		select {
		case <-done:
			return true, 0
		case <-poll:
		}
		if time.Since(asked) >= askEvery || waits.Closed(s.env.Abort) {
			asked = time.Now()
			switch err := s.probeRedis(); {
			case err == nil:
				heard = time.Now()
			case errors.Is(err, queue.ErrClosed): // Node.Stop has given up on Redis
				return false, time.Since(heard)
			}
		}
		s.endPoll() // another poll may have begun since the last call
		now := time.Now()
		silent = min(now.Sub(heard), s.lease.silentFor(now))
		outage := silent
		if store.Of(s.env.Redis.Control).Sentinel.Confirms() {
			outage = 0 // a failover usually ends within handBackBound
		}
		switch {
		case hopeless(now.Sub(began), outage, waits.Closed(s.env.Abort)):
			return false, silent
		case s.Phase() == PhaseGone && s.allResultsSent(): // other nodes have its jobs, and a handler ignores its context
			return false, silent
		}
	}
}

// probeRedis makes a small call to find out whether Redis answers. Heartbeats would show that too late, because
// their timeout equals handBackLeast.
func (s *Session) probeRedis() error {
	ctx, cancel := context.WithTimeout(context.Background(), askFor)
	defer cancel()
	_, _, err := store.Of(s.env.Redis.Control).LastBeat(ctx, s.id)
	return err
}

// allResultsSent reports whether no result waits to be sent.
func (s *Session) allResultsSent() bool {
	return !slices.ContainsFunc(s.allFetchers(), func(f *fetcher) bool { return f.jobs.pending() > 0 })
}

// hopeless reports whether to stop waiting for Redis to take the jobs back.
func hopeless(waited, silent time.Duration, aborted bool) bool {
	return waited >= handBackLeast && (aborted || silent >= handBackLeast || waited >= handBackBound)
}

// unreturnedJobs lists the jobs whose results the fetchers could not send. The fetchers must have ended.
func (s *Session) unreturnedJobs() *LeftBehind {
	if s.Phase() == PhaseGone {
		return nil // other nodes have its jobs
	}
	left := &LeftBehind{}
	for _, f := range s.allFetchers() {
		f.jobs.mu.Lock()
		for _, r := range f.jobs.results {
			ended := r.Verb != jobdata.OutcomeRelease && r.Verb != jobdata.OutcomeLastStall
			left.Jobs = append(left.Jobs, LeftJob{Queue: f.queue, ID: r.Claim().ID, Ended: ended})
		}
		f.jobs.mu.Unlock()
		if f.replyLost {
			left.Unknown = append(left.Unknown, f.queue)
		}
	}
	if len(left.Jobs)+len(left.Unknown) == 0 {
		return nil
	}
	return left
}

// LeftBehind is the error of a stop that could not return all jobs. Jobs lists the known jobs. Unknown lists the
// queues in which the reply to a claim was lost, so that the session may hold further jobs there.
type LeftBehind struct {
	Jobs    []LeftJob
	Unknown []string
}

// LeftJob is a job that could not be handed back.
type LeftJob struct {
	Queue, ID string
	Ended     bool // its handler had ended, and its result could not be sent
}

func (*LeftBehind) Error() string { return "jobs were not handed back" }
