package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/queue"
)

// outputWait bounds the wait for the end of the output once the whole group is
// gone: only a process that has detached itself can hold it open.
const outputWait = 250 * time.Millisecond

// process is a running program. Two goroutines copy its input and output, and
// a third waits for its exit. await joins them.
type process struct {
	handler    *Handler
	cmd        *exec.Cmd
	in, out    *os.File // our ends of its standard input and output
	output     excerpt
	lines      lineWriter
	redraws    joboutput.RedrawFilter   // passes the text on to output and lines
	jobOutput  *joboutput.ProgramWriter // nil without Options.JobOutput
	readErr    error                    // from reading out; nil after EOF
	copying    sync.WaitGroup
	stopping   atomic.Bool   // set before SIGTERM is sent
	outputDone chan struct{} // closed at the end of its output
	graceOver  chan struct{} // closed when the grace period is over
	ended      chan struct{} // closed when it was reaped, and its children have ended or were killed

	mu        sync.Mutex
	reaped    bool        // the PID may belong to another process by now
	isOver    bool        // its children have ended or were killed, so no more signals are sent
	signalled atomic.Bool // set before stop or Close sends a signal

	unfinished     []string // the children that were still running when the wait for them ended
	wasInterrupted bool     // a signal ended the wait for its children
	neverRan       bool     // it ended between fork and exec
}

// execute runs the program until it exits. If ctx ended first, so that the program was stopped, cause is the
// cause of ctx. err is set if the program could not be started.
//
// For a moment after the fork, a child is still in the process group of the node. A signal for that
// group, such as Ctrl-C, then kills it before the program has begun. Such a child is started again.
func (h *Handler) execute(ctx context.Context, job *queue.Job[[]byte], env []string, files *reportFiles) (p *process, cause, err error) {
	start := func() (err error) {
		if err = files.listen(); err == nil {
			p, err = h.start(job, env)
		}
		return err
	}
	for {
		if err = withFreeFiles(start); err != nil {
			return nil, nil, err
		}
		if cause = p.await(ctx, h.grace); cause != nil || !p.gotSignalOfNode() {
			return p, cause, nil
		}
	}
}

func (p *process) gotSignalOfNode() bool {
	if !p.neverRan || p.cmd.ProcessState == nil {
		return false
	}
	status, _ := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return slices.Contains([]syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM}, status.Signal())
}

func (h *Handler) start(job *queue.Job[[]byte], env []string) (*process, error) {
	child.CloseInherited()
	stdin, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	out, stdout, err := os.Pipe()
	if err != nil {
		_, _ = stdin.Close(), in.Close()
		return nil, err
	}
	p := &process{
		cmd:     &exec.Cmd{Path: h.path, Args: h.args, Dir: h.dir, Env: env, Stdin: stdin, Stdout: stdout, Stderr: stdout, SysProcAttr: attributes()},
		handler: h, in: in, out: out,
		outputDone: make(chan struct{}), graceOver: make(chan struct{}), ended: make(chan struct{}),
	}
	if h.jobLog {
		p.lines.log = job.Log
	}
	p.redraws.To = io.MultiWriter(&p.output, &p.lines)
	if h.jobOutput {
		p.jobOutput = joboutput.NewProgramWriter(jobrun.ProgramOutput(&job.Info))
	}
	started := make(chan error, 1)
	go p.run(started)
	err = <-started
	_, _ = stdin.Close(), stdout.Close() // the program has its own
	if err != nil {
		_, _ = in.Close(), out.Close()
		return nil, err
	}
	p.copying.Go(func() {
		_, _ = in.Write(job.In) // a program need not read it
		_ = in.Close()
	})
	p.copying.Go(func() {
		defer close(p.outputDone)
		_, p.readErr = io.Copy(p.writers(), out)
	})
	return p, nil
}

// run starts the program, waits for its exit and for its children, and kills those that remain.
// It stays on one thread, because the kernel kills the program when the thread that
// started it exits.
func (p *process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.ended)
	tether, err := newTether()
	if err != nil {
		started <- err
		return
	}
	defer tether.close()
	if err := known.start(p); err != nil {
		started <- err
		return
	}
	defer known.forget(p)
	tether.attach(p.cmd.Process.Pid)
	started <- nil

	p.reap()
	childrenHaveEnded := p.mayHaveSucceeded() && p.awaitChildren()
	// The children get the grace period too. A shell exits at once on SIGTERM, while its
	// child may still clean up. That child keeps the output open.
	if p.stopping.Load() && !childrenHaveEnded {
		select {
		case <-p.outputDone:
		case <-p.graceOver:
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isOver = true
	if !childrenHaveEnded {
		p.signalGroups(syscall.SIGKILL)
	}
}

// reap waits for the program's exit. Where the system allows it, the PID is released under the lock, so that
// signal cannot hit a process that has got the same PID.
func (p *process) reap() {
	isZombie := awaitExit(p.cmd.Process.Pid)
	if isZombie {
		p.neverRan = endedBeforeExec(p.cmd.Process.Pid)
	} else {
		_ = p.cmd.Wait() // ProcessState has the result
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if isZombie {
		_ = p.cmd.Wait()
	}
	p.reaped = true
}

// signal sends s to the program and its children.
func (p *process) signal(s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isOver {
		p.signalled.Store(true)
		p.signalGroups(s)
	}
}

var errClosed = errors.New("the handler was closed")

// await waits for the program and its children. If ctx ends first, it stops them and
// returns the cause.
func (p *process) await(ctx context.Context, grace time.Duration) (cause error) {
	select {
	case <-p.ended:
		if p.wasInterrupted {
			cause = errClosed
		}
	case <-ctx.Done():
		cause = context.Cause(ctx)
		p.stop(grace)
	}
	now := time.Now()
	_ = p.in.SetWriteDeadline(now)
	_ = p.out.SetReadDeadline(now.Add(outputWait))
	p.copying.Wait()
	if os.IsTimeout(p.readErr) && child.ReadRest(p.out, p.writers()) {
		p.readErr = nil
	}
	p.flushWriters()
	if os.IsTimeout(p.readErr) {
		go discardRest(p.out)
	} else {
		_ = p.out.Close()
	}
	return cause
}

// discardRest reads the output of a process that has outlived its job through setsid, until that process ends.
// If the pipe were closed instead, the process would die of SIGPIPE at its next line.
func discardRest(out *os.File) {
	_ = out.SetReadDeadline(time.Time{})
	_, _ = io.Copy(io.Discard, out)
	_ = out.Close()
}

// stop asks the group to end, and kills it after grace.
func (p *process) stop(grace time.Duration) {
	p.stopping.Store(true)
	p.signal(syscall.SIGTERM)
	select {
	case <-p.ended:
	case <-time.After(grace):
		close(p.graceOver)
		p.signal(syscall.SIGKILL)
		<-p.ended
	}
}

// children are the processes that this package started and still waits for.
type children struct {
	mu   sync.Mutex
	pids map[int]*process
}

// known lets Reap distinguish our children from orphans. It is global, as child processes are.
var known = &children{pids: map[int]*process{}}

// start holds the lock, so that a child is registered before Reap can see it exit.
func (c *children) start(p *process) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := p.cmd.Start(); err != nil {
		return err
	}
	c.pids[p.cmd.Process.Pid] = p
	return nil
}

func (c *children) forget(p *process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if pid := p.cmd.Process.Pid; c.pids[pid] == p { // a later program may have got the PID
		delete(c.pids, pid)
	}
}

func (c *children) isEmpty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.pids) == 0
}

func (c *children) has(pid int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pids[pid] != nil
}

// kill ends the programs of h with all of their groups.
func (c *children) kill(h *Handler) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pids {
		if p.handler == h {
			p.signal(syscall.SIGKILL)
		}
	}
}

const exitDataErr = 65 // EX_DATAERR of sysexits.h

// outcome returns the result of the attempt. cause is the result of await.
func (p *process) outcome(cause error) error {
	state := p.cmd.ProcessState
	if cause == nil && state.Success() {
		return nil
	}
	output := p.outputSuffix()
	if cause != nil {
		return fmt.Errorf("cut short, %s: %w%s", child.DescribeExit(state), cause, output)
	}
	err := &exitError{text: child.DescribeExit(state) + output, exit: &exec.ExitError{ProcessState: state}}
	if state.ExitCode() == exitDataErr {
		return queue.Discard(err)
	}
	return err
}

// outputSuffix returns the excerpt of the output as the end of an error's text.
func (p *process) outputSuffix() string {
	if output := p.output.String(); output != "" {
		return ": " + output
	}
	return ""
}

// exitError is the failure of a program that ended without a signal from this package. By the
// exit that it wraps, a node that stops sees whether its own SIGTERM has reached the program too.
type exitError struct {
	text string
	exit *exec.ExitError
}

func (e *exitError) Error() string { return e.text }
func (e *exitError) Unwrap() error { return e.exit }
