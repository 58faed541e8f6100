package session

import (
	"errors"
	"os/exec"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// Some supervisors stop a service by sending SIGTERM to all its processes. That also kills the programs that
// handlers have started, and their jobs would seem to have failed and would spend an attempt. Such a job should
// instead return to its queue, as in any planned stop.
//
// The signal may reach the program before it reaches the node. So if a program dies of SIGTERM, the node waits for
// up to a second to see whether it is being stopped too.

const (
	stopWait      = time.Second // how long to wait for the node's own SIGTERM
	stopLookEvery = 10 * time.Millisecond
	shellSIGTERM  = 128 + 15 // the exit code of a shell whose program has died of SIGTERM
)

// causeOfEnd returns why an attempt has ended whose handler has returned err. That is a.cause(), or
// queue.ErrShutdown if SIGTERM has killed the job's program while the node stops. A job with only one attempt is
// dead either way, so it keeps its own error.
func (a *attempt) causeOfEnd(err error) error {
	cause := a.cause()
	if err != nil && cause == nil && a.claim.MaxAttempts != 1 && diedOfSIGTERM(err) && a.awaitStop() {
		return queue.ErrShutdown
	}
	return cause
}

// awaitStop reports whether the node is stopping, or begins to stop within stopWait.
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

// isStopping reports whether the node is shutting down. Unlike Draining, it is false if an operator has only
// drained the node.
func (s *Session) isStopping() bool { return s.stopBegan.Load() != nil }
