package conformance

import (
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const hazardSlots = 4

var shortAttempt = queue.JobOptions{MaxAttempts: 1, Timeout: 2 * time.Second}

// hazard is a job whose handler misbehaves.
type hazard struct {
	kind     string
	payload  object
	options  queue.JobOptions
	settings object      // of the worker
	end      queue.State // of the job
	fatal    bool        // it crashes its process or blocks it for ever, so it may take the jobs of that process
}

// survive runs a hazard beside 20 healthy jobs with one attempt. Two of them run all the time, nine
// arrive with it, and nine after its end. It returns the worker, which a supervisor would restart
// if it has ended, and the hazard's id.
func (s *site) survive(h hazard) (*driver, string) {
	s.Helper()
	settings := object{"concurrency": hazardSlots, "stuck_ms": s.shortStuck().Milliseconds(), "grace_ms": 300}
	maps.Copy(settings, h.settings)
	if h.fatal && s.language.isNode() {
		settings["lease_ms"] = 5000 // nobody reports the end of this process
	}
	w, g := s.worker(settings), s.newGate()
	healthy := s.enqueueAll(2, "sleep", object{"until": g}, oneAttempt)
	w.await("start", healthy[0])
	w.await("start", healthy[1])
	short := s.request("sleep", object{"ms": 20}, oneAttempt)
	ids := s.store(slices.Insert(slices.Repeat([]queue.Request{short}, 9), 3, s.request(h.kind, h.payload, h.options)))
	id := ids[3]
	culprit := w.await("start", id).PID
	s.awaitState(id, h.end)
	healthy = slices.Concat(healthy, ids[:3], ids[4:], s.store(slices.Repeat([]queue.Request{short}, 9)))
	time.Sleep(s.shortStuck() + pause) // a worker that ends the process too early does so now
	s.open(g)

	workers := []*driver{w}
	if h.fatal && s.language.isNode() {
		w.exitCode()
		workers = append(workers, s.worker(object{"concurrency": hazardSlots}))
	}
	if h.fatal {
		healthy = s.withoutVictims(healthy, culprit, workers)
	}
	s.wantUnharmed(healthy, workers...)
	return w, id
}

// withoutVictims leaves out the dead jobs that a process had leased.
func (s *site) withoutVictims(ids []string, pid int, workers []*driver) []string {
	s.Helper()
	unstarted := 0
	return slices.DeleteFunc(ids, func(id string) bool {
		s.eventually("the end of job "+id, func() bool { return !s.job(id).FinishedAt.IsZero() })
		if s.job(id).State != queue.Dead {
			return false
		}
		all := starts(id, workers...)
		if len(all) == 0 {
			unstarted++
			return unstarted < hazardSlots
		}
		return len(all) == 1 && all[0].PID == pid
	})
}

// wantEnded waits until a handler or its process has ended.
func (d *driver) wantEnded(id string) {
	d.site.Helper()
	pid := d.await("start", id).PID
	d.site.eventually("the end of the handler", func() bool { return len(d.events("end", id)) > 0 || !isAlive(pid) })
}

// wantNothingLeft stops a worker if it still runs, and waits for the end of all its processes.
func (d *driver) wantNothingLeft() {
	d.site.Helper()
	if !isClosed(d.exited) {
		_ = d.cmd.Process.Signal(syscall.SIGTERM) // it may just have ended
	}
	d.exitCode()
	d.site.eventually("the end of all its processes", func() bool { return len(d.processes()) == 0 })
}

func TestHazardAHandlerHangsOnce(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		retried := queue.JobOptions{MaxAttempts: 3, Timeout: shortAttempt.Timeout, Backoff: queue.Backoff{Base: time.Millisecond}}
		w, id := s.survive(hazard{kind: "hang", options: retried, end: queue.Completed})
		if r, all := s.job(id), starts(id, w); len(all) != r.ErrorCount+1 {
			s.Errorf("the job has the errors %+v, but only the starts %v", r.Errors, all)
		}
		if s.language.isPython() { // nothing can end a promise
			w.wantEnded(id)
		}
		w.wantNothingLeft()
	})
}

func TestHazardAHandlerBlocksForAWhile(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, _ := s.survive(hazard{kind: "block", payload: object{"ms": 2000}, options: oneAttempt, end: queue.Completed})
		w.wantNothingLeft()
	})
}

func TestHazardAHandlerBlocksForEver(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, id := s.survive(hazard{kind: "freeze", payload: object{"pipe": s.newPipe().Name()}, options: shortAttempt, end: queue.Dead, fatal: true})
		w.wantEnded(id)
		w.wantNothingLeft()
		if !strings.Contains(w.logText(), id) {
			s.Error("the log does not name the job")
		}
	})
}

func TestHazardAHandlerLoopsForEver(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, id := s.survive(hazard{kind: "loop", options: shortAttempt, end: queue.Dead, fatal: s.language.hasLoop()})
		w.wantEnded(id)
		w.wantNothingLeft()
	})
}

func TestHazardAHandlerLoopsForEverInItsOwnThread(t *testing.T) {
	testkit.Slow(t)
	eachOf(t, language.isNode, func(s *site) {
		w, id := s.survive(hazard{kind: "thread", options: shortAttempt, settings: object{"thread": true}, end: queue.Dead})
		w.await("end", id)
		w.wantNothingLeft()
		w.wantExit(0)
	})
}

func TestHazardAHandlerStartsAProgram(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, id := s.survive(hazard{kind: "program", options: shortAttempt, end: queue.Dead})
		s.awaitEnd("the program", w.await("program", id).Program)
		w.wantNothingLeft()
	})
}

func TestHazardAHandlerCrashesItsProcess(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, _ := s.survive(hazard{kind: "crash", options: oneAttempt, end: queue.Dead, fatal: true})
		w.wantNothingLeft()
	})
}

func TestHazardAHandlerLeaksMemory(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		h := hazard{kind: "leak", options: oneAttempt, settings: object{"max_memory": 140 << 20}, end: queue.Completed}
		if s.language.isNode() { // it has no children to renew, and crashes when its heap is full
			h.settings, h.end, h.fatal = object{"heap_mb": 64}, queue.Dead, true
		}
		w, id := s.survive(h)
		s.awaitEnd("the process", w.await("start", id).PID)
		w.wantNothingLeft()
	})
}
