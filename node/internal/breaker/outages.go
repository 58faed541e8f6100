package breaker

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/node/internal/putoff"
)

// If a database that all handlers need is down, every attempt fails on every node, and jobs would use up their
// attempts within minutes. This file calls that an outage. During an outage the node puts retries off: it hands
// them back with a delay, which spends no attempt, until a job of the kind completes again.
//
// blame.Trial decides which retries wait and for how long. The code here applies that decision, and counts the
// retries that wait. The rule needs the count to space the retries out, and operators see it as a problem.

// outage describes the retries of one kind and queue that this node has put off, also for its pull workers.
type outage struct {
	putoff.Count
	elsewhere int // how many retries of this kind and queue the other nodes have put off

	error string // the text of the last error
	// the latest first failure among the jobs; completing an attempt that starts later ends the outage
	lastFailure blame.Millis
	endsBy      blame.Millis // the time from which none of the jobs may be put off any more
}

// putOff reports whether a retry must wait for the end of an outage. If so, it sets the delay in the claim, with
// which jobrun.Unstarted hands the job back. b is the breaker that decides for the taker, and goodStart is when the
// taker's newest completed attempt started. The caller holds mu.
func (s *Set) putOff(c *jobrun.Claim, b *breaker, goodStart blame.Millis, roundTrip time.Duration) bool {
	now, key, job := s.now(), putoff.Key{Queue: c.Queue, Kind: b.kind}, jobrun.RetryOf(c)
	o := s.outages[key]
	if o == nil {
		o = &outage{}
	}
	backlog := blame.Backlog{Own: o.Jobs(now), Kinds: len(s.outages), RoundTrip: roundTrip.Milliseconds()}
	backlog.All = backlog.Own + o.elsewhere
	errors := b.verdicts[c.Queue].errors
	// Redis learns of the taker's own completions up to 10 s late
	errors.NewestStart = max(errors.NewestStart, goodStart)
	delay := b.trial.Wait(now, errors, &b.streak, job, backlog, rand.Float64())
	if delay == 0 {
		return false
	}
	if s.outages[key] == nil {
		s.outages[key] = o
		s.env.Log.Warn().Str("queue", key.Queue).Str("kind", key.Kind).Str("error", b.streak.Error).
			Msg("every attempt of this kind fails: its retries wait until a job completes, for up to 15 minutes")
	}
	o.error = b.streak.Error
	o.lastFailure, o.endsBy = max(o.lastFailure, job.FirstFailedAt), max(o.endsBy, job.WaitsUntil())
	o.Add(now, now+delay)
	jobrun.PutOff(c, delay)
	return true
}

// noteCompleted ends an outage if a job has completed whose attempt started at start. The caller holds mu.
func (s *Set) noteCompleted(key putoff.Key, start blame.Millis) {
	if o := s.outages[key]; o != nil && start >= o.lastFailure {
		s.endOutage(key, "a job has completed")
	}
}

// endOldOutages ends the outages whose retries have stopped waiting for other reasons. The caller holds mu.
func (s *Set) endOldOutages() {
	for key, o := range s.outages {
		if s.modeOf(key.Kind) == Off {
			s.endOutage(key, "the breaker of the kind is off")
		} else if s.now() >= o.endsBy {
			s.endOutage(key, "they have waited as long as they may")
		}
	}
}

func (s *Set) endOutage(key putoff.Key, why string) {
	delete(s.outages, key)
	s.env.Log.Info().Str("queue", key.Queue).Str("kind", key.Kind).Msg("retries of this kind are no longer put off: " + why)
}

// waitingElsewhere adds up the retries of a kind and a queue that the other nodes have put off.
func (s *Set) waitingElsewhere(key putoff.Key, nodes []nodestore.NodeInfo) (jobs int) {
	for _, n := range nodes {
		for _, w := range n.WaitingRetries {
			if n.Name != s.env.Node && key == (putoff.Key{Queue: w.Queue, Kind: w.Kind}) {
				jobs += w.Jobs
			}
		}
	}
	return jobs
}

// WaitingRetries describes the retries that this node has put off, the largest backlog first.
func (s *Set) WaitingRetries() (infos []nodestore.WaitingRetriesInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, o := range s.outages {
		if now := s.now(); o.IsCurrent(now) {
			infos = append(infos, nodestore.WaitingRetriesInfo{Kind: key.Kind, Queue: key.Queue, Error: o.error, Jobs: o.Jobs(now)})
		}
	}
	slices.SortFunc(infos, func(a, b nodestore.WaitingRetriesInfo) int {
		return cmp.Or(cmp.Compare(b.Jobs, a.Jobs), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Queue, b.Queue))
	})
	return infos[:min(len(infos), maxReported)]
}
