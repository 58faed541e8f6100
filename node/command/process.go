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

// Each attempt of a job runs its program as one process, which may start processes of its own (its children). The
// node feeds the program the payload, collects its output, and turns its exit code into the outcome of the attempt.
// If the job times out or is cancelled, the program and its children get SIGTERM, and SIGKILL after a grace period.
//
// Two things need care. A child must not keep working after its job has ended. And the kernel reuses the PID of a
// process that has been reaped (waited for), so a late signal could hit an unrelated process.

// outputWait limits the wait for the end of the output after the program and its children have ended. By then, only
// a process that has detached itself (setsid) can still hold the pipe open.
const outputWait = 250 * time.Millisecond

// process is a running program. Two goroutines copy its input and output, and
// a third waits for its exit. await joins them.
type process struct {
	handler    *Handler
	cmd        *exec.Cmd
	in, out    *os.File // our ends of its standard input and output
	output     excerpt
	lines      lineWriter
	redraws    joboutput.RedrawFilter   // passes the text on to the fields output and lines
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
	signalled atomic.Bool // set before stop or Handler.Close sends a signal

	unfinished     []string // the children that were still running when the wait for them ended
	wasInterrupted bool     // a signal ended the wait for its children
	neverRan       bool     // it ended between fork and exec
}

// execute runs the program until it exits. If ctx ends first, execute stops the program and returns the cause of
// ctx. err is set if the program could not be started.
//
// For a moment after the fork, the new process is still in the process group of the node. A signal for that group,
// such as Ctrl-C, then kills the process before the program has begun. The program has done nothing in that case,
// so execute starts it again.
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

// gotSignalOfNode reports whether the process was killed between fork and exec by one of the signals that ask a
// node to stop or reload.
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
	_, _ = stdin.Close(), stdout.Close() // the program has its own copies of these ends
	if err != nil {
		_, _ = in.Close(), out.Close()
		return nil, err
	}
	p.copying.Go(func() {
		_, _ = in.Write(job.In) // an error is fine, because a program need not read its payload
		_ = in.Close()
	})
	p.copying.Go(func() {
		defer close(p.outputDone)
		_, p.readErr = io.Copy(p.writers(), out)
	})
	return p, nil
}

// run starts the program, waits for it and its children to end, and kills the children that remain. It stays on one
// thread, because Linux kills the program when the thread that started it exits. The tether makes Linux kill the
// program's whole process group if the node dies (see tether_linux.go).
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
	// When the program is being stopped, its children get the grace period too. A shell exits at once on SIGTERM,
	// while its child may still be cleaning up. Such a child keeps the output open, so wait for the end of the
	// output.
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

// reap waits for the program's exit. On Linux it first waits without releasing the PID, and then releases the PID
// while it holds the lock. So the method signal cannot hit another process that has received the same PID.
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

// await waits until the program and its children have ended, and collects the rest of their output. If ctx ends
// first, await stops them and returns the cause of ctx.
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

// stop sends SIGTERM to the program and its children, and SIGKILL if they have not ended after grace.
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

// children is the registry of the programs that this package has started and still waits for. The name means the
// child processes of the node itself. Elsewhere in this file, children are the processes that a program has
// started.
type children struct {
	mu    sync.Mutex
	pids  map[int]*process
	count atomic.Int64 // the length of pids, for readers that should not wait for a start
}

// known lets Reap tell the programs of jobs from orphaned processes. It is global, because child processes belong
// to the node's whole process and not to one Handler.
var known = &children{pids: map[int]*process{}}

// start starts the program and registers it. It holds the lock throughout, so that Reap cannot mistake a program
// that exits at once for an orphan.
func (c *children) start(p *process) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := p.cmd.Start(); err != nil {
		return err
	}
	c.pids[p.cmd.Process.Pid] = p
	c.count.Store(int64(len(c.pids)))
	return nil
}

func (c *children) forget(p *process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if pid := p.cmd.Process.Pid; c.pids[pid] == p { // a later program may have got the PID
		delete(c.pids, pid)
		c.count.Store(int64(len(c.pids)))
	}
}

func (c *children) has(pid int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pids[pid] != nil
}

// kill sends SIGKILL to all running programs of h and to their children.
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

// outcome returns nil if the attempt has succeeded, and otherwise its error. cause is the result of await. A
// program that was stopped has failed even if it exited with 0. Exit code 65 makes the job dead without a retry.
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

// exitError is the failure of a program that this package has not signalled. It wraps an exec.ExitError, so that a
// stopping node can see whether the SIGTERM that it received has reached the program too.
type exitError struct {
	text string
	exit *exec.ExitError
}

func (e *exitError) Error() string { return e.text }
func (e *exitError) Unwrap() error { return e.exit }
