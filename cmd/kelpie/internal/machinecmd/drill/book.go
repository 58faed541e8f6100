package drill

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/lab/ledger"
)

// book has all that the workers have seen. A job is known by its number, which is its payload.
type book struct {
	mu        sync.Mutex
	made      int
	accepted  map[string]time.Time
	confirmed map[string]time.Time // when a node had stored its completion
	runs      []ledger.Run
	running   map[int]string // index of a run -> its host
	unsettled map[int]string // the same for runs whose result has no answer yet
	kills     []ledger.Kill  // with all jobs that may run again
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

// start returns the index of the new run. asked is when its poll was sent.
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

// end notes that the result of a run is sent.
func (b *book) end(run int) {
	b.locked(func() {
		b.runs[run].Ended = true
		b.unsettled[run] = b.running[run]
		delete(b.running, run)
	})
}

func (b *book) answer(run int) { b.locked(func() { delete(b.unsettled, run) }) }

// hasJustStarted reports that a host runs a job that is far from its end.
func (b *book) hasJustStarted(host string) (has bool) {
	b.locked(func() {
		for run, at := range b.running {
			has = has || at == host && time.Since(b.runs[run].Start) < jobTakes/2
		}
	})
	return has
}

// kill returns the death of a host whose worker has stopped.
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

// hasCompletedSince reports that a job has gone all the way since a moment.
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

// account also returns how many jobs were accepted. The others have failed, or had no answer, so they may run or not.
func (b *book) account() (a ledger.Account, accepted int) {
	b.locked(func() {
		a, accepted = ledger.Judge(slices.Collect(maps.Keys(b.accepted)), b.runs, b.kills), len(b.accepted)
	})
	return a, accepted
}
