package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/queue"
)

// A program can exit before its work is done. After "dump > >(gzip > file)", for example, the shell does not wait
// for gzip. This file waits for such children, and keeps the job from completing if one of them has to be killed.

const (
	// defaultChildrenWait is how long children may run on after their program has exited. It is short, because a
	// child such as a tunnel never ends, and it occupies one of the node's workers meanwhile.
	defaultChildrenWait = 10 * time.Second

	// maxChildrenPause is the longest pause between two checks for running children. The node must poll, because
	// these processes are children of the program, and a system call can wait only for the node's own children.
	maxChildrenPause = 100 * time.Millisecond

	maxNamedChildren = 5
)

// member is a process that a program has started, directly or not, and that has not detached itself.
type member struct {
	pid, group int
	name       string // without the arguments, which may contain secrets
	isZombie   bool
}

// mayHaveSucceeded reports whether the program's exit code can mean that its work so far is done.
func (p *process) mayHaveSucceeded() bool {
	code := p.cmd.ProcessState.ExitCode()
	return code == 0 || code == exitWait
}

// awaitChildren waits until the children of the reaped program have ended, and reports whether they have. If they
// have not, p.unfinished names them.
func (p *process) awaitChildren() (haveEnded bool) {
	deadline := time.Now().Add(p.handler.childrenWait)
	for pause := time.Millisecond; ; pause = min(2*pause, maxChildrenPause) {
		running := runningChildren(p.cmd.Process.Pid)
		if p.signalled.Load() { // children that are gone now may have died of the signal
			p.wasInterrupted = true
			return false
		}
		p.unfinished = running
		if len(running) == 0 || time.Now().After(deadline) {
			return len(running) == 0
		}
		time.Sleep(pause)
	}
}

// runningChildren describes the processes that a reaped program has left, such as "gzip (pid 4711)".
func runningChildren(program int) (names []string) {
	if isTaken(program) {
		return nil
	}
	// The list of processes is not read at one moment. If it has only zombies, one of them may have started a
	// child just before it ended, and only a second list shows that child.
	for range 2 {
		members := membersOf(program)
		if len(members) == 0 {
			if kill(-program, 0) == nil { // /proc can hide processes
				return []string{fmt.Sprintf("a member of process group %d", program)}
			}
			return nil
		}
		for _, m := range members {
			if !m.isZombie {
				names = append(names, fmt.Sprintf("%s (pid %d)", m.name, m.pid))
			}
		}
		if len(names) > 0 {
			break
		}
	}
	return names
}

// isTaken reports whether another process has got the PID of a reaped program. The system gives a number away
// only when no group and no session has it, so nothing of the program is left in that case.
func isTaken(pid int) bool { return !errors.Is(kill(pid, 0), syscall.ESRCH) }

// signalGroups sends s to the program's process group, and to the further groups that its children have formed,
// as the command "timeout" does. The caller holds p.mu.
func (p *process) signalGroups(s syscall.Signal) {
	program := p.cmd.Process.Pid
	if p.reaped && isTaken(program) {
		return
	}
	_ = kill(-program, s) // all may be gone already
	signalled := []int{program}
	for _, m := range membersOf(program) {
		// for kill, 0 and -1 have special meanings, and name no single group
		if m.group > 1 && !slices.Contains(signalled, m.group) {
			_ = kill(-m.group, s)
			signalled = append(signalled, m.group)
		}
	}
}

// unfinishedError returns the error for a program whose children were killed because their time or the attempt's
// time was over, and nil for any other program. cause is the result of await.
//
// The job is dead at once. It must not complete, because a child's work may be cut off. It must not be retried
// either, because the child may be a mere tunnel, and each attempt would then repeat work that is done.
func (p *process) unfinishedError(cause error) error {
	ranOutOfTime := cause == nil || errors.Is(cause, queue.ErrTimeout)
	if len(p.unfinished) == 0 || !ranOutOfTime {
		return nil
	}
	names := strings.Join(p.unfinished[:min(len(p.unfinished), maxNamedChildren)], ", ")
	if more := len(p.unfinished) - maxNamedChildren; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	var output string
	if suffix := p.outputSuffix(); suffix != "" {
		output = "; its last output" + suffix
	}
	return queue.Discard(fmt.Errorf("%s, but the program left processes running, and they were killed: %s; "+
		`before the program exits, it must "wait" for them or kill them, or else start them with "setsid"%s`,
		child.DescribeExit(p.cmd.ProcessState), names, output))
}
