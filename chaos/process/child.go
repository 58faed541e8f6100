package process

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Tests and chaos runs start programs such as Redis and nodes, and then kill or freeze them to simulate faults. A
// Child is one such program. It gets its own process group, so that a kill or a freeze also reaches the processes
// that it starts, unless they leave that group. Its output goes to a log file that a failed run can show. It begins
// to run only after the watchdog knows of it, which is the shell that kills all children if this program dies.

// Command says what to run.
type Command struct {
	Name    string // names the process, and its log <Name>.log in the group's folder
	Program string // path, or a name to be found on the PATH
	Args    []string
	Env     []string // added to this process's environment, from which KELPIE_* is removed
	Dir     string   // where it runs; default the group's folder
}

// Child is a process of a Group. Its methods are safe for concurrent use. A signal
// does nothing once the process has ended.
type Child struct {
	name  string
	log   string
	cmd   *exec.Cmd
	ended chan struct{}
	err   error // set before ended is closed
}

// startScript is the shell script with which each child begins. It waits for a line on descriptor 3, which Start
// sends once the watchdog knows of the process, and then replaces itself with the program.
const startScript = `read -r _ <&3 && exec 3<&- && exec "$@"`

// Start runs a program in a process group of its own, so that Ctrl-C does not reach
// it. Its output is appended to its log.
func (g *Group) Start(c Command) (*Child, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pipe == nil {
		return nil, fmt.Errorf("%s: %w", c.Name, errClosed)
	}
	child := &Child{name: c.Name, log: filepath.Join(g.dir, c.Name+".log"), ended: make(chan struct{})}
	out, err := os.OpenFile(child.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close() // the child has its own descriptor
	r, release, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	defer release.Close()
	child.cmd = exec.Command("/bin/sh", append([]string{"-c", startScript, c.Name, c.Program}, c.Args...)...)
	child.cmd.Stdout, child.cmd.Stderr = out, out
	child.cmd.Dir = cmp.Or(c.Dir, g.dir)
	child.cmd.Env = append(cleanEnv(os.Environ()), c.Env...)
	child.cmd.ExtraFiles = []*os.File{r}
	child.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := child.cmd.Start(); err != nil {
		return nil, fmt.Errorf("%s: %w", c.Name, err)
	}
	err = g.send("in %d", child.PID())
	if err == nil {
		_, err = release.WriteString("\n")
	}
	if err != nil { // the child was not released, so it reads the end of the pipe and exits
		release.Close()
		_ = child.cmd.Wait()
		return nil, fmt.Errorf("%s: %w", c.Name, err)
	}
	g.add(child)
	return child, nil
}

// add registers a child, in place of any ended child with the same name, and starts a goroutine that waits for its
// end. The caller holds the lock.
func (g *Group) add(c *Child) {
	g.children = slices.DeleteFunc(g.children, func(old *Child) bool { return old.name == c.name && old.HasEnded() })
	g.children = append(g.children, c)
	pipe := g.pipe
	go func() { // ends with the process, at the latest in Close, which closes the pipe after that
		defer close(c.ended)
		c.err = c.cmd.Wait()
		_ = syscall.Kill(-c.PID(), syscall.SIGKILL) // kills the rest of its group, if there is any
		fmt.Fprintf(pipe, "out %d\n", c.PID())      // a dead watchdog does not need it
	}()
}

// Name returns the Name of the child's Command.
func (c *Child) Name() string { return c.name }

// Log returns the path of the file with the child's output.
func (c *Child) Log() string { return c.log }

// PID returns the child's process id, which is also the id of its process group.
func (c *Child) PID() int { return c.cmd.Process.Pid }

// Ended is closed once the process is gone.
func (c *Child) Ended() <-chan struct{} { return c.ended }

// Err waits for the end and returns nil for exit status 0, else an *exec.ExitError.
func (c *Child) Err() error {
	<-c.ended
	return c.err
}

// HasEnded reports whether the process is gone.
func (c *Child) HasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// Kill ends the process and its group as kill -9 does, also if it is paused, and
// waits until it is gone.
func (c *Child) Kill() {
	c.signal(syscall.SIGKILL)
	<-c.ended
}

// Term asks the process to end. If it is paused, it ends after Resume.
func (c *Child) Term() { _ = c.cmd.Process.Signal(syscall.SIGTERM) } // it may be gone already

// Pause freezes the process and its group.
func (c *Child) Pause() { c.signal(syscall.SIGSTOP) }

// Resume continues the process and its group after Pause.
func (c *Child) Resume() { c.signal(syscall.SIGCONT) }

// signal sends s to the whole process group.
func (c *Child) signal(s syscall.Signal) {
	if !c.HasEnded() {
		_ = syscall.Kill(-c.PID(), s) // it may be gone already
	}
}

// LogTail returns up to the given number of lines from the end of the child's output.
func (c *Child) LogTail(lines int) string {
	f, err := os.Open(c.log)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	const most = 32 << 10
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		_, _ = f.Seek(max(0, size-most), io.SeekStart) // from the start is fine too
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// cleanEnv removes all KELPIE_ variables from env and turns off the configuration file, so that a child does not
// pick up the settings of a real node on this machine.
func cleanEnv(env []string) []string {
	env = slices.DeleteFunc(env, func(e string) bool { return strings.HasPrefix(e, "KELPIE_") })
	return append(env, "KELPIE_CONFIG=off")
}
