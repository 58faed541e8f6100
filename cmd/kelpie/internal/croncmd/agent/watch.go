package agent

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
)

// lines are the result of one look.
type lines struct {
	all     []table.Line
	look    table.Look
	changed table.Times
}

// looksPerRetry is after how many looks the faults are judged again: a user may have been added. Files that
// keep changing are applied then too.
const looksPerRetry = 12

// watch reads the files, and applies what two looks agree on.
func (a *Agent) watch() {
	last := a.applied.Load().look
	for n := 1; sleep(a.work.polling, a.times.look); n++ {
		look, changed := a.Host.Look()
		applied, isRetry := a.applied.Load(), n%looksPerRetry == 0
		mayHaveHealed := isRetry && slices.ContainsFunc(applied.all, table.Line.IsFault)
		isDue := !reflect.DeepEqual(look, applied.look) || mayHaveHealed || a.hasMetExpiry.Load()
		keepsChanging := isRetry && !reflect.DeepEqual(last.Files, applied.look.Files)
		if isDue && (reflect.DeepEqual(look.Files, last.Files) || keepsChanging) {
			a.apply(look, changed)
		}
		last = look
	}
}

func (a *Agent) apply(look table.Look, changed table.Times) {
	a.hasMetExpiry.Store(false)
	next := &lines{a.Host.Lines(look), look, changed}
	if before := a.applied.Swap(next); before != nil && reflect.DeepEqual(before.all, next.all) {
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

// recentLook is the last result of settled.
type recentLook struct {
	mu      sync.Mutex
	began   time.Time
	applied *lines // at that time
	all     []table.Line
}

// settled returns the lines with each edit that was made before the time since. As in cron, an edit before
// a tick counts for that tick. All jobs of a tick share one look: a host with 999 files would otherwise
// read them all again for each poll.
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

// lookUntilSettled waits until watch has applied a change. Files that keep changing delay a run only by three looks.
func (a *Agent) lookUntilSettled(r *recentLook) {
	for end := time.Now().Add(3 * a.times.look); ; {
		r.began, r.applied = time.Now(), a.applied.Load()
		r.all = r.applied.all
		look, _ := a.Host.Look()
		switch {
		case reflect.DeepEqual(look, r.applied.look):
			return
		case reflect.DeepEqual(look.Files, r.applied.look.Files): // any user can change the files of cron, so no run waits for them
			r.all = a.Host.Lines(look)
			return
		case time.Now().After(end) || !sleep(a.work.polling, a.times.look/10):
			return
		}
	}
}

// editsUntil returns the time up to which edits count for a job that arrives now.
func (j job) editsUntil(now time.Time) time.Time {
	switch {
	case !j.isOfSweeper(): // a person may have edited the line just before asking for a run
		return now
	case j.DueAt.Sub(now) > time.Second: // the job will wait for its tick, and then look again
		return time.Time{}
	}
	return slices.MinFunc([]time.Time{j.DueAt, now}, time.Time.Compare)
}
