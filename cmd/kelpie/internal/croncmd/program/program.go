// Package program runs the command of a crontab entry as cron would, and mails its output. The code calls an
// entry a line.
//
// The command, user and environment of a program come only from the host, and never from a node. The one
// exception is the due time.
package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/internal/basics/child"
)

const (
	defaultShell = "/bin/sh"
	defaultPath  = "/usr/bin:/bin"

	tokenVariable = "KELPIE_TOKEN"

	// outputWait is how long a run waits for the output of a process that outlives the shell, such as tee.
	outputWait = 250 * time.Millisecond
)

// Program is a crontab entry with its user and environment.
type Program struct {
	line       crontab.Line
	env        []string
	dir        string
	umask      int
	credential *syscall.Credential // nil keeps the user and groups of this process
}

// New prepares the program of an entry. It looks up the entry's user, and finds the environment and the umask
// that cron and PAM would give the command. An entry without a user gets the agent's umask, and the agent's
// environment without the token.
func New(l crontab.Line, due time.Time, pam PAM) (*Program, error) {
	p := &Program{line: l, umask: ownUmask()}
	last := []string{"KELPIE_JOB_DUE_AT=" + due.UTC().Format(time.RFC3339Nano)}
	if l.User == "" {
		p.env = slices.Concat(environmentWithoutToken(), []string{"SHELL=" + defaultShell}, l.Env, last)
		return p, nil
	}
	u, err := LookUp(l.User)
	if err := cmp.Or(err, u.CheckExpiry(l.User)); err != nil {
		return nil, err
	}
	ofHost, _ := pam.Variables() // package table reports a file that cannot be read
	if os.Geteuid() != u.ID || u.ID == 0 {
		p.credential = &syscall.Credential{Uid: uint32(u.ID), Gid: uint32(u.Group), Groups: u.Groups}
	}
	home, _ := l.Getenv("HOME")
	p.dir = cmp.Or(home, u.Home, "/")
	p.umask = pam.umask(l, u)
	p.env = slices.Concat([]string{"SHELL=" + defaultShell, "PATH=" + defaultPath, "HOME=" + u.Home}, ofHost, l.Env, pam.userVariables(l.User), last)
	return p, nil
}

// environmentWithoutToken returns the agent's environment for a child process. Each child needs that, because
// any program of the same user can read the child's environment in /proc.
func environmentWithoutToken() []string {
	return slices.DeleteFunc(os.Environ(), func(setting string) bool { return NameOf(setting) == tokenVariable })
}

// start runs a program in its own session. As in cron, it also runs if its user cannot enter the home folder.
func (p *Program) start(args []string, input string, output *os.File) (cmd *exec.Cmd, err error) {
	if err := awaitFolder(p.dir, folderWait, askFileSystem); err != nil {
		return nil, err
	}
	child.CloseInherited()
	for _, dir := range []string{p.dir, "/"} {
		cmd = &exec.Cmd{
			Path: args[0], Args: args, Env: p.env, Dir: dir, Stdin: strings.NewReader(input), Stdout: output, Stderr: output,
			SysProcAttr: &syscall.SysProcAttr{Setsid: true, Credential: p.credential},
			WaitDelay:   outputWait, // a background process may keep the input open
		}
		if err = startWithUmask(cmd, p.umask); err == nil || p.dir == "" {
			break
		}
	}
	return cmd, err
}

// Run waits until the shell exits. If ctx ends first, the process group gets SIGTERM, and SIGKILL after grace.
//
// Background processes stay, and their further output is discarded. Run does not wait for that:
// pipeClosed is closed when the last of them has gone.
func (p *Program) Run(ctx context.Context, output io.Writer, grace time.Duration) (pipeClosed <-chan struct{}, _ error) {
	return p.run(ctx, p.shell(), p.line.Input, output, grace)
}

// StartDetached starts a program that may outlive the agent. Its output goes to a file, since a pipe
// would break when the agent exits. wait returns when the shell has exited.
func (p *Program) StartDetached(output *os.File) (wait func() error, _ error) {
	cmd, err := p.start(p.shell(), p.line.Input, output)
	if err != nil {
		return nil, fmt.Errorf("cannot start: %w", err)
	}
	return func() error { return await(context.Background(), cmd, 0) }, nil
}

func (p *Program) shell() []string {
	shell, _ := p.line.Getenv("SHELL")
	return []string{cmp.Or(shell, defaultShell), "-c", p.line.Command}
}

func (p *Program) run(ctx context.Context, args []string, input string, output io.Writer, grace time.Duration) (<-chan struct{}, error) {
	copied, closed := make(chan struct{}), make(chan struct{})
	r, w, err := os.Pipe()
	if err != nil {
		close(closed)
		return closed, err
	}
	go func() {
		defer close(closed)
		defer r.Close()
		if _, err := io.Copy(output, r); os.IsTimeout(err) {
			child.ReadRest(r, output)
		}
		close(copied)
		_ = r.SetReadDeadline(time.Time{})
		_, _ = io.Copy(io.Discard, r)
	}()
	cmd, err := p.start(args, input, w)
	_ = w.Close() // the program has its own
	if err == nil {
		err = await(ctx, cmd, grace)
	} else {
		err = fmt.Errorf("cannot start: %w", err)
	}
	_ = r.SetReadDeadline(time.Now().Add(outputWait)) // it may be closed already
	<-copied
	return closed, err
}

func await(ctx context.Context, cmd *exec.Cmd, grace time.Duration) error {
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err := <-exited:
		switch {
		case cmd.ProcessState == nil:
			return err
		case cmd.ProcessState.Success():
			return nil
		}
		return errors.New(child.DescribeExit(cmd.ProcessState))
	case <-ctx.Done():
		stopGroup(cmd.Process.Pid, grace)
		<-exited
		return fmt.Errorf("cut short: %w", context.Cause(ctx))
	}
}

// stopGroup sends SIGTERM to a process group, and SIGKILL after grace. It waits for the whole group, because a
// shell exits at once while its child may still clean up. The signals cannot hit a stranger, because the id of a
// group is not used again while the group has members.
func stopGroup(id int, grace time.Duration) {
	_ = syscall.Kill(-id, syscall.SIGTERM) // all may be gone already
	for end := time.Now().Add(grace); syscall.Kill(-id, 0) == nil; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			_ = syscall.Kill(-id, syscall.SIGKILL)
			return
		}
	}
}
