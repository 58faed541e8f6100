package conformance

import (
	"io"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// pipeLoad is what the kind freeze writes with one call. It is more than a pipe holds.
const pipeLoad = 1 << 20

// newPipe returns a named pipe for the kind freeze.
func (s *site) newPipe() *os.File {
	path := string(s.newGate())
	s.check(syscall.Mkfifo(path, 0o600))
	p, err := os.OpenFile(path, os.O_RDWR, 0)
	s.check(err)
	s.Cleanup(func() { s.check(p.Close()) })
	return p
}

func (s *site) readPipe(p *os.File, n int64) {
	s.Helper()
	_ = p.SetReadDeadline(time.Now().Add(patience)) // macOS has none for named pipes
	_, err := io.CopyN(io.Discard, p, n)
	s.check(err)
}

// awaitFrozen waits until a handler blocks its process. thaw lets it return.
func (s *site) awaitFrozen(p *os.File) { s.Helper(); s.readPipe(p, 1) }
func (s *site) thaw(p *os.File)        { s.Helper(); s.readPipe(p, pipeLoad-1) }

func TestRow25ABlockedWorkerGivesBackWhatItCannotStart(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, p := s.worker(object{"concurrency": 4}), s.newPipe()
		frozen := s.enqueue("freeze", object{"pipe": p.Name()}, oneAttempt)
		s.awaitFrozen(p)
		late := s.enqueueAll(6, "sleep", nil, oneAttempt)
		time.Sleep(pause) // for its open poll to take some
		s.wantUnharmed(late, s.worker(nil))
		s.thaw(p)
		s.wantOneRun(w, frozen)
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		for _, id := range late {
			w.wantEvents(id, "")
		}
	})
}

// Together the jobs take longer than the time of one. Threads would all start at once.
func TestRow25TheTimeOfAJobBeginsWithItsHandler(t *testing.T) {
	testkit.Slow(t)
	eachOf(t, language.hasLoop, func(s *site) {
		ids := s.enqueueAll(10, "block", object{"ms": 800}, queue.JobOptions{MaxAttempts: 1, Timeout: 5 * time.Second})
		s.wantUnharmed(ids, s.worker(object{"concurrency": len(ids)}))
	})
}

// warmUp is the number of short jobs after which a worker on an idle machine asks ahead.
const warmUp = 20

// echoes returns n short jobs that may wait for a slot.
func (s *site) echoes(n int) []queue.Request {
	return slices.Repeat([]queue.Request{s.request("echo", nil, queue.JobOptions{})}, n)
}

func asksAhead(c call) bool { return c.poll().Ahead > 0 }

// blockWithJobsAhead blocks the only slot of a worker while further jobs wait there. It returns all
// jobs, and those behind the blocking one. It takes several tries until the worker asks ahead.
func (s *site) blockWithJobsAhead(p *os.File) (all, behind []string) {
	s.Helper()
	s.eventually("jobs that wait in the worker", func() bool {
		all = append(all, s.store(s.echoes(warmUp))...)
		s.awaitState(all[len(all)-1], queue.Completed)
		ids := s.store(slices.Insert(s.echoes(3), 0, s.request("freeze", object{"pipe": p.Name()}, queue.JobOptions{})))
		all, behind = append(all, ids...), ids[1:]
		s.awaitFrozen(p)
		if len(s.leases(behind[0])) > 0 {
			return true
		}
		s.thaw(p)
		return false
	})
	return all, behind
}

func TestRow26JobsThatWaitForASlotReturnIfAHandlerBlocks(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, p := s.worker(nil), s.newPipe()
		all, behind := s.blockWithJobsAhead(p)
		other := s.worker(object{"concurrency": 4})
		s.wantUnharmed(behind, w, other)
		s.thaw(p)
		s.wantUnharmed(all, w, other)
	})
}

func TestRow26AStopReturnsTheJobsThatWaitForASlot(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(nil)
		var ids []string
		s.eventually("a poll that asks ahead", func() bool {
			if len(ids) == 0 || s.counts().Waiting < warmUp {
				ids = append(ids, s.store(s.echoes(2*warmUp))...)
			}
			return slices.ContainsFunc(s.proxy.all(routePoll), asksAhead)
		})
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		s.eventually("no active job", func() bool { return s.counts().Active == 0 })
		s.wantUnharmed(ids, w, s.worker(object{"concurrency": 10}))
	})
}

func TestRow26AskingAheadCanBeTurnedOff(t *testing.T) {
	each(t, func(s *site) {
		s.wantUnharmed(s.store(s.echoes(2*warmUp)), s.worker(object{"concurrency": 2, "ahead": false}))
		for _, c := range s.proxy.all(routePoll) {
			if asksAhead(c) || c.poll().Max > 2 {
				s.Fatalf("a worker with two slots has sent the poll %s", c.body)
			}
		}
	})
}
