package session

import (
	"errors"
	"os/exec"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

const (
	stopWait      = time.Second // for the node's own SIGTERM, after that of a program
	stopLookEvery = 10 * time.Millisecond
	shellSIGTERM  = 128 + 15 // the exit code of a shell whose program has died of SIGTERM
)

// causeOfEnd is cause for a handler that has returned err.
//
// Some supervisors send SIGTERM to all processes of a node, and so end the programs of its jobs.
// Such a job returns as in any planned stop. The signal may reach the program before the node, so
// its failure waits a moment for the stop. A job with one attempt is dead either way, and keeps its error.
func (a *attempt) causeOfEnd(err error) error {
	cause := a.cause()
	if err != nil && cause == nil && a.claim.MaxAttempts != 1 && diedOfSIGTERM(err) && a.awaitStop() {
		return queue.ErrShutdown
	}
	return cause
}

// awaitStop reports whether the node stops, or begins to within stopWait.
func (a *attempt) awaitStop() bool {
	over, look := time.After(stopWait), time.Tick(stopLookEvery)
	for !a.session.isStopping() {
		select {
		case <-look:
		case <-over:
			return a.session.isStopping()
		case <-a.Done():
			return a.session.isStopping()
		}
	}
	return true
}

// diedOfSIGTERM reports whether err wraps the exit of a program that SIGTERM has ended.
func diedOfSIGTERM(err error) bool {
	defer func() { _ = recover() }() // a method of err may panic; Claim.Judge reports that
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return false
	}
	status, _ := exit.Sys().(syscall.WaitStatus)
	return status.Signal() == syscall.SIGTERM || exit.ExitCode() == shellSIGTERM
}

// isStopping reports that the node stops. Unlike Draining, it is false after an operator's drain.
func (s *Session) isStopping() bool { return s.stopBegan.Load() != nil }
