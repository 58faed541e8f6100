package sweeper

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// When a node crashes, its jobs stay active in Redis until somebody declares its session dead. This file makes that
// decision. A session is one life of a node, and Watch measures how long its heartbeat has been silent.
//
// With the defaults, suppose that a node is killed at 12:00:00. At 12:00:02 the sweeper asks the witness, which
// connects to the node. If the connection is refused, the session is marked dead at once. If the witness cannot
// tell, for example because the machine is unreachable, the session is marked dead after the whole lease, at
// 12:00:15. recover.go then returns its jobs.
//
// The survey at the end of the file is the safety net. It starts from the queues, and finds jobs whose session is
// already dead or has vanished.

const (
	// witnessPause is the pause between two questions to the witness about one session. Each question opens a
	// connection, and a suspended process can queue only a few connections.
	witnessPause   = 500 * time.Millisecond
	witnessTimeout = 2 * time.Second
	// For the first eagerWitnessFor, the witness is asked after each heartbeat, without that pause. systemd
	// restarts a crashed node at about that time. The new process accepts connections a moment before its peers
	// know that it is a new process, and the witness cannot confirm the death in that moment.
	eagerWitnessFor = time.Second

	absentFor   = time.Minute // how long the survey remembers a holder of jobs that has no session
	surveyBatch = 20          // queues read in one round trip
)

// checkDeaths checks the silent sessions after each heartbeat of this node, until ctx ends. Each check has its own
// goroutine, since a witness can be slow and several nodes may die together. checkDeaths waits for them before it
// returns.
func (s *Sweeper) checkDeaths(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	var busy sync.Map // sessions that are being checked, or were within witnessPause
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.o.Watch.vanished: // Another node, such as the silent node's successor, may have marked a session dead.
			if t := s.term.Load(); t != nil {
				t.dead.askForRegistry()
			}
			continue
		case <-s.o.Watch.Changed():
		}
		now := time.Now()
		for _, session := range s.silent(now) {
			if _, taken := busy.LoadOrStore(session, true); taken {
				continue
			}
			running.Go(func() {
				defer busy.Delete(session)
				s.checkSilence(ctx, session, now)
				if s.o.Watch.Silent(session, now) >= s.o.Silence+eagerWitnessFor {
					pause(ctx, witnessPause, nil)
				}
			})
		}
	}
}

// silent returns the silent sessions that this node may mark dead: any while it
// is the sweeper, otherwise only the holder of the lock. It never returns its
// own session.
func (s *Sweeper) silent(now time.Time) []string {
	candidates := []string{s.o.Held()}
	if s.isSweeper() {
		candidates = s.o.Watch.Sessions()
	}
	return slices.DeleteFunc(candidates, func(session string) bool {
		beat, silent, _ := s.o.Watch.beatAndSilence(session, now)
		return session == "" || session == s.o.Session || silent < s.o.Silence && !s.isSilentInTotal(session, beat, silent)
	})
}

// isSilentInTotal reports whether the silences of a session add up to three leases. Each stall of Redis restarts
// the measurement, so if Redis stalls often, a dead node would never be silent for a whole lease in one piece. The
// argument "silent" is the present silence, which must have lasted a second.
func (s *Sweeper) isSilentInTotal(session string, beat int64, silent time.Duration) bool {
	return silent >= watchGap && silent+s.o.Watch.earlierSilence(session, beat) >= sweepstore.SilentLeases*s.o.Lease
}

func (s *Sweeper) isSweeper() bool {
	t := s.term.Load()
	return t != nil && t.Valid()
}

// checkSilence marks a session dead if it has been silent for a whole lease, or for Options.Silence if the witness
// confirms its death. The heartbeat is read before the witness is asked. So if the node sends a heartbeat
// meanwhile, Redis refuses to mark it dead.
func (s *Sweeper) checkSilence(ctx context.Context, session string, now time.Time) {
	beat, silent, ok := s.o.Watch.beatAndSilence(session, now)
	switch {
	case !ok:
	case silent >= s.o.Lease, s.isSilentInTotal(session, beat, silent):
		s.markDead(ctx, session, beat, silent, sweepstore.DeathLease)
	case silent < s.o.Silence:
	case s.askWitness(ctx, session):
		s.markDead(ctx, session, beat, silent, sweepstore.DeathWitnessed)
	}
}

func (s *Sweeper) askWitness(ctx context.Context, session string) bool {
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	return s.o.Witness != nil && s.o.Witness.Testify(ctx, session)
}

// markDead marks a session dead in Redis, and hands it to the recovery. If the reply is lost, the recovery finds
// the dead session within a second, when it reads the list of dead sessions from Redis.
func (s *Sweeper) markDead(ctx context.Context, session string, beat int64, silent time.Duration, why string) {
	result, err := s.store.MarkDead(ctx, session, beat)
	s.record(ctx, "mark a session dead", err)
	if err != nil || result == store.Alive {
		return
	}
	if result == store.Done {
		s.count.condemned.Add(1)
		s.o.Log.Warn().Str("of", jobdata.NodeName(session)).Str("session", session).
			Str("reason", why).Dur("silent_ms", silent).Msgf("marked node %s dead", jobdata.NodeName(session))
		if t := s.term.Load(); t != nil {
			t.dead.add(session)
		}
	}
	if s.o.Held() == session { // the script has also deleted its lock, so compete for the lock now
		s.o.Lock.Nudge()
	}
	if result == store.Done {
		s.logHistoryError(ctx, s.store.NoteDeath(ctx, session, beat, why, jobdata.NodeName(s.o.Session)))
	}
}

// survey looks in some queues for jobs that belong to no live session. Such jobs remain when a sweeper dies in the
// middle of a recovery, when a node signs off with jobs, or when Redis loses writes.
//
// It reads the holders (the sessions that hold jobs) before it reads the list of sessions. A session registers
// before it claims jobs, so in this order every live holder is in the list.
func (a *auditor) survey(ctx context.Context, queues []string) {
	if len(queues) == 0 {
		return
	}
	holders := a.holders(ctx, queues)
	if len(holders) == 0 {
		return
	}
	sessions, condemned, err := a.s.store.Sessions(ctx)
	a.s.record(ctx, "survey", err)
	if err != nil {
		return
	}
	now := time.Now()
	for q, names := range holders {
		c := a.tasks[q]
		c.surveyed, c.again = true, time.Time{}
		for _, name := range names {
			_, lives := sessions[name]
			_, dead := condemned[name]
			if !a.dead.recheck(name, q) && a.mustWait(name, lives, dead, now) {
				c.again = now.Add(a.s.o.Silence)
			}
		}
	}
	maps.DeleteFunc(a.absent, func(_ string, since time.Time) bool { return now.Sub(since) > absentFor })
}

// holders returns the sessions that hold jobs, by queue. It leaves out queues
// that could not be read; they are surveyed again.
func (a *auditor) holders(ctx context.Context, queues []string) map[string][]string {
	holders := make(map[string][]string, len(queues))
	for batch := range slices.Chunk(queues, surveyBatch) {
		if !a.isCurrent(ctx, auditing) {
			return nil
		}
		for _, h := range a.s.store.Holders(ctx, batch) {
			a.s.recordIn(ctx, "survey", h.Queue, h.Err)
			if h.Err != nil {
				a.tasks[h.Queue].surveyed = false
				continue // the other queues do not wait for this one
			}
			holders[h.Queue] = h.Sessions
		}
	}
	return holders
}

// mustWait decides whether one holder of jobs is dead, and if so hands it to the recovery. It returns true if it
// cannot decide yet, so that the holder must be checked again.
//
// When Redis has lost its latest writes, live nodes are missing until their next heartbeat. So a holder without a
// session counts as dead only after it has been missing for Options.Silence, both in the surveys and in
// Options.Watch.
func (a *auditor) mustWait(name string, lives, condemned bool, now time.Time) bool {
	switch {
	case lives || name == a.s.o.Session:
		delete(a.absent, name)
		return false
	case condemned:
		a.dead.add(name)
		return false
	}
	a.s.o.Watch.askForAll(now.Add(a.s.o.Silence + absentFor))
	since, known := a.absent[name]
	if !known {
		a.absent[name] = now
		return true
	}
	if now.Sub(since) < a.s.o.Silence || a.s.o.Watch.Missing(name, now) < a.s.o.Silence {
		return true
	}
	a.s.o.Log.Warn().Str("session", name).Msg("a session that holds jobs does not exist any more: treated as dead")
	delete(a.absent, name)
	a.dead.add(name)
	return false
}
