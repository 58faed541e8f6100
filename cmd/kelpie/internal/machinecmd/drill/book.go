package drill

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/lab/ledger"
)

// book records what happens to each test job of a drill: when its enqueue was accepted, each run, and when its
// completion was confirmed. The verdict is computed from these records, and not from what Redis says afterwards,
// because the drill must notice if Redis loses a write. The workers of all three machines share one book.
//
// A job is identified by a serial number, which is also its payload.
type book struct {
	mu        sync.Mutex
	made      int                  // the last serial number given out
	accepted  map[string]time.Time // by job, when a node answered its enqueue with success
	confirmed map[string]time.Time // by job, when a node answered that its completion is stored
	runs      []ledger.Run
	running   map[int]string // the host of each run in progress, by index in runs
	unsettled map[int]string // the same for runs whose result was sent but not yet confirmed
	kills     []ledger.Kill  // each kill, with all jobs that may run again because of it
	undone    []string       // jobs that started after they were confirmed
}

func newBook() *book {
	return &book{accepted: map[string]time.Time{}, confirmed: map[string]time.Time{}, running: map[int]string{}, unsettled: map[int]string{}}
}

func (b *book) locked(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

func (b *book) next() (id string) {
	b.locked(func() {
		b.made++
		id = fmt.Sprint(b.made)
	})
	return id
}

func (b *book) accept(id string)  { b.locked(func() { b.accepted[id] = time.Now() }) }
func (b *book) confirm(id string) { b.locked(func() { b.confirmed[id] = time.Now() }) }

// start records that a run of a job begins, and returns the index of the run. asked is when the worker sent the
// poll that returned the job. If the job's completion was confirmed before that, the cluster has undone a confirmed
// write.
func (b *book) start(id, host string, asked time.Time) (run int) {
	b.locked(func() {
		if at, isDone := b.confirmed[id]; isDone && at.Before(asked) {
			b.undone = append(b.undone, id)
		}
		run = len(b.runs)
		b.runs = append(b.runs, ledger.Run{ID: id, Start: time.Now(), HadEffect: true})
		b.running[run] = host
	})
	return run
}

// end records that a run has finished, and that its result is about to be sent.
func (b *book) end(run int) {
	b.locked(func() {
		b.runs[run].Ended = true
		b.unsettled[run] = b.running[run]
		delete(b.running, run)
	})
}

// answer records that a node has accepted the result of a run.
func (b *book) answer(run int) { b.locked(func() { delete(b.unsettled, run) }) }

// hasJustStarted reports whether a host runs a job that is still in the first half of its time, so that a kill will
// interrupt it.
func (b *book) hasJustStarted(host string) (has bool) {
	b.locked(func() {
		for run, at := range b.running {
			has = has || at == host && time.Since(b.runs[run].Start) < jobTakes/2
		}
	})
	return has
}

// kill records the death of a host, whose worker the caller has stopped. It returns the jobs that were running
// there, which must run again. Jobs whose result was sent but not confirmed may run again too, but need not, so
// only b.kills includes them.
func (b *book) kill(host string) ledger.Kill {
	k := ledger.Kill{Node: host, At: time.Now()}
	b.locked(func() {
		for run, at := range b.running {
			if at == host {
				k.Held = append(k.Held, b.runs[run].ID)
				delete(b.running, run)
			}
		}
		mayRepeat := slices.Clone(k.Held)
		for run, at := range b.unsettled {
			if at == host {
				mayRepeat = append(mayRepeat, b.runs[run].ID)
			}
		}
		b.kills = append(b.kills, ledger.Kill{Held: mayRepeat})
	})
	return k
}

// hasCompletedSince reports whether some job was both enqueued and completed after the moment, which shows that the
// cluster works.
func (b *book) hasCompletedSince(moment time.Time) (has bool) {
	b.locked(func() {
		for id := range b.confirmed {
			has = has || b.accepted[id].After(moment)
		}
	})
	return has
}

func (b *book) recovery(k ledger.Kill) (d time.Duration) {
	b.locked(func() { d = k.Recovery(b.runs) })
	return d
}

// longestPause returns the longest time since a moment in which no job has started.
func (b *book) longestPause(since time.Time) (longest time.Duration) {
	b.locked(func() {
		for _, r := range b.runs {
			if r.Start.After(since) {
				since, longest = r.Start, max(longest, r.Start.Sub(since))
			}
		}
	})
	return max(longest, time.Since(since))
}

// account counts the lost and the repeated jobs, and also returns how many jobs were accepted. A job whose enqueue
// failed or got no answer is not accepted: it may or may not run, and never counts as lost.
func (b *book) account() (a ledger.Account, accepted int) {
	b.locked(func() {
		a, accepted = ledger.Judge(slices.Collect(maps.Keys(b.accepted)), b.runs, b.kills), len(b.accepted)
	})
	return a, accepted
}
