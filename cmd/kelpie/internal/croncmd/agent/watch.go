package agent

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
)

// This file notices edits of the crontabs. A "look" is one reading of all files. The agent looks every 5 s, and
// applies a change only when two looks in a row agree, so that it does not act on a file that is half written.
//
// As in cron, an edit before a tick must still apply to that tick. Suppose that an operator changes the command
// of a backup at 00:59:58. watch sees the change at 01:00:01, and applies it at 01:00:06. The job for 01:00
// arrives in between, so settled makes the job wait until 01:00:06, and the new command runs.

// lines contains the crontab entries (the code calls an entry a line) that one look has found, the look itself,
// and the times at which the files were last changed.
type lines struct {
	all     []table.Line
	look    table.Look
	changed table.Times
}

// looksPerRetry is the number of looks, a minute's worth, after which watch checks faulty entries again
// although no file has changed: a missing user may have been added. At the same interval, watch applies files
// that change so often that no two looks agree.
const looksPerRetry = 12

// watch reads the crontabs every 5 s until the agent stops, and applies a change once two looks in a row agree.
// It also applies unchanged files again if the accounts of the host may have changed the state of an entry.
func (a *Agent) watch() {
	last := a.applied.Load().look
	for n := 1; sleep(a.work.polling, a.times.look); n++ {
		a.followDecision()
		look, changed := a.Host.Look()
		applied, isRetry := a.applied.Load(), n%looksPerRetry == 0
		mayHaveHealed := isRetry && slices.ContainsFunc(applied.all, table.Line.IsFault)
		isDue := !reflect.DeepEqual(look, applied.look) || mayHaveHealed || a.hasMetExpiry.Load()
		keepsChanging := isRetry && !reflect.DeepEqual(last.Files, applied.look.Files)
		if isDue {
			isStable := reflect.DeepEqual(look.Files, last.Files)
			if isStable || keepsChanging {
				a.apply(look, changed)
			}
		}
		last = look
	}
}

// apply parses the files of a look, and makes their entries the ones that the agent runs. If the entries differ
// from the previous entries, it logs their faults and wakes the syncer.
func (a *Agent) apply(look table.Look, changed table.Times) {
	a.hasMetExpiry.Store(false)
	next := &lines{a.Host.Lines(look), look, changed}
	before := a.applied.Swap(next)
	if before != nil && reflect.DeepEqual(before.all, next.all) {
		return
	}
	runs := 0
	for _, l := range next.all {
		if fault := l.Report(); fault != "" {
			a.Log.Error().Msg(fault)
		}
		if l.State == table.Runs {
			runs++
		}
	}
	a.Log.Info().Str("host", a.Host.Name).Int("lines", runs).Msg("read the crontabs")
	notify(a.changed)
}

// recentLook caches the last result of settled.
type recentLook struct {
	mu      sync.Mutex
	began   time.Time // when the look began, so it has seen all earlier edits
	applied *lines    // the value of Agent.applied at that time
	all     []table.Line
}

// settled returns the entries, including the edits that were made before the time "since". It can block for up to
// 15 s while watch applies an edit, and then goes on without that edit.
//
// It reuses the last look if that look began no earlier than since, is less than 5 s old, and watch has applied
// nothing meanwhile. So all jobs of a tick share one look. A host with 999 files would otherwise read them all
// again for each poll.
func (a *Agent) settled(since time.Time) []table.Line {
	r := &a.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	isRecent := time.Since(r.began) < a.times.look && r.applied == a.applied.Load()
	if !isRecent || r.began.Before(since) {
		a.lookUntilSettled(r)
	}
	return r.all
}

// lookUntilSettled reads the files, and stores the present entries in r. If the agent's crontabs have an edit
// that watch has not applied yet, it waits for watch. It waits for at most 15 s and then uses the applied
// entries, so that files which keep changing cannot delay a run for ever. The caller holds r.mu.
func (a *Agent) lookUntilSettled(r *recentLook) {
	for end := time.Now().Add(3 * a.times.look); ; {
		r.began, r.applied = time.Now(), a.applied.Load()
		r.all = r.applied.all
		look, _ := a.Host.Look()
		switch {
		case reflect.DeepEqual(look, r.applied.look):
			return
		// The agent's crontabs are unchanged, but something else differs, such as cron's own files. Use the new
		// look without waiting, because any user can change a file of cron, and could otherwise delay all runs.
		case reflect.DeepEqual(look.Files, r.applied.look.Files):
			r.all = a.Host.Lines(look)
			return
		case time.Now().After(end) || !sleep(a.work.polling, a.times.look/10):
			return
		}
	}
}

// editsUntil returns the time up to which edits of the crontabs must apply to a job that arrives at the time
// now. For a regular job that is the job's tick, or now if the tick is still to come. The zero time means that
// any recent look will do.
func (j job) editsUntil(now time.Time) time.Time {
	switch {
	case !j.isOfSweeper(): // a person may have edited the entry just before asking for a run
		return now
	case j.DueAt.Sub(now) > time.Second: // the job will wait for its tick, and then look again
		return time.Time{}
	}
	return slices.MinFunc([]time.Time{j.DueAt, now}, time.Time.Compare)
}
