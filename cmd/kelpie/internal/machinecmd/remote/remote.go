// Package remote runs shell scripts as root on a host, for "kelpie machines". It uses the system's ssh program, so
// the operator's keys, jump hosts and other SSH configuration apply.
//
// A script is sent on standard input and not as an argument, so that other users of either computer cannot see its
// secrets in the process list. The script prints a random mark before and after its output. Only what stands
// between the two marks counts, so that a greeting which the login prints is never taken for data.
package remote

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// Host says how to log in to one host. The zero value runs scripts on this computer, without SSH.
type Host struct {
	Name string // as ssh takes it
	SSH  *SSH
	Sudo bool
}

var validName = regexp.MustCompile(`^[A-Za-z0-9_.][A-Za-z0-9_.@-]*$`)

// IsName reports whether name is safe to pass as a host name: ssh cannot take it for an option, and a shell cannot
// take it for code.
func IsName(name string) bool { return validName.MatchString(name) }

// Quote joins words into a shell command line, and quotes each so that the shell passes it on unchanged.
func Quote(words ...string) string {
	return strings.Join(view.Map(words, func(word string) string {
		if word == "" {
			return "''"
		}
		return view.ShellQuote(word)
	}), " ")
}

// Error is the failure of a command.
type Error struct {
	Code   int
	Stderr string // its last lines
}

func (e *Error) Error() string {
	if e.Stderr == "" {
		return fmt.Sprint("exit code ", e.Code)
	}
	return e.Stderr
}

// lostCode is the exit code of ssh for its own failures.
const lostCode = 255

// IsLost reports whether err means that ssh could not log in, or has lost its connection.
func IsLost(err error) bool {
	failed, ok := errors.AsType[*Error](err)
	return ok && failed.Code == lostCode
}

// shell is the command that reads a script from standard input. It passes $SSH_CONNECTION as $1, because sudo
// removes that variable.
const shell = `sh -eus -- "$SSH_CONNECTION"`

// whole wraps a script in braces, so that the shell runs nothing of it if the connection breaks before its end has
// arrived. It also redirects standard input, so that the script's commands cannot consume the text that follows.
func whole(script string) string { return "{\n" + script + "\n} </dev/null\n" }

// mark is a random word that is printed before and after the output of a script.
type mark string

func newMark() mark { return mark(rand.Text()) }

// print returns a shell command that prints the mark. The command contains the mark in two pieces, so that a
// terminal which echoes the script does not print the mark too early.
func (m mark) print() string { return fmt.Sprintf("printf %%s %s %s; ", m[:1], m[1:]) }

// around returns the script with a mark printed before and after it, and keeps its exit code. It adds no line
// break, because some login shells refuse line breaks in an argument.
func (m mark) around(script string) string {
	return m.print() + "set +e; (set -e; " + script + "); code=$?; " + m.print() + "exit $code"
}

// Run runs a script. Either writer may be nil.
func (h Host) Run(ctx context.Context, script string, stdout, stderr io.Writer) error {
	m := newMark()
	c, err := h.start(ctx, shell, m, strings.NewReader(m.around(whole(script))+"\n"), stderr)
	if err != nil {
		return err
	}
	return c.finish(cmp.Or(stdout, io.Discard))
}

// Upload writes a file that only root can read.
func (h Host) Upload(ctx context.Context, content io.Reader, path string) error {
	const script = `umask 077; mkdir -p "${1%/*}"; rm -f "$1"; cat >"$1"`
	m := newMark()
	// The wrapper hides that content may be an *os.File. Package exec would hand a file directly to ssh, which
	// would then go on uploading after this program was killed.
	c, err := h.start(ctx, Quote("sh", "-c", m.around(script), "sh", path), m, struct{ io.Reader }{content}, nil)
	if err != nil {
		return err
	}
	return c.finish(io.Discard)
}

// call is a command line that runs on a host.
type call struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	cmd    *exec.Cmd
	mark   mark
	stdout *bufio.Reader
	stderr tail
}

// start runs a command line on the host, and returns once it has printed its first mark, which shows that the login
// has worked. It gives up if the login takes too long.
func (h Host) start(ctx context.Context, line string, m mark, stdin io.Reader, stderr io.Writer) (*call, error) {
	if h.Sudo {
		line = "sudo -n " + line
	}
	words := []string{"sh", "-c", line}
	if h.Name != "" {
		words = slices.Concat(h.SSH.to(h.Name), []string{h.Name, line})
	}
	c := &call{mark: m}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.cmd = exec.CommandContext(c.ctx, words[0], words[1:]...)
	if h.Name != "" {
		c.cmd.SysProcAttr = h.SSH.attributes()
	}
	c.cmd.Stdin, c.cmd.Stderr = stdin, io.MultiWriter(&c.stderr, cmp.Or(stderr, io.Discard))
	c.cmd.WaitDelay = time.Second // a shared connection of ssh may keep the output open
	stdout, err := c.cmd.StdoutPipe()
	if err == nil {
		err = c.cmd.Start()
	}
	if err != nil {
		c.cancel(nil)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	context.AfterFunc(c.ctx, func() { _ = stdout.Close() }) // unblocks a read that is waiting
	c.stdout = bufio.NewReaderSize(stdout, 64<<10)
	var timeout connectTimeout
	if h.Name != "" {
		timeout = h.SSH.timeoutOf(h.Name)
	}
	late := time.AfterFunc(timeout.loginLimit(), func() { c.cancel(timeout.noAnswer()) })
	defer late.Stop()
	var greeting tail
	if netio.CopyUntil(&greeting, c.stdout, []byte(m)) == nil {
		return c, nil
	}
	_, _ = c.stdout.WriteTo(&greeting) // the rest is in the buffer
	return nil, cmp.Or(timeout.explain(c.wait()), errors.New(strings.TrimSuffix("the login runs no shell commands: "+greeting.String(), ": ")))
}

// finish copies the output up to the second mark, and waits for the end.
func (c *call) finish(stdout io.Writer) error {
	err := netio.CopyUntil(stdout, c.stdout, []byte(c.mark))
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		c.cancel(err)
	}
	return cmp.Or(c.wait(), err)
}

func (c *call) wait() error {
	defer c.cancel(nil)
	err := c.cmd.Wait()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return &Error{exit.ExitCode(), c.stderr.String()}
	}
	return err
}

// tail keeps the last 8 KiB that were written to it, for an error message.
type tail struct{ text []byte }

func (t *tail) Write(p []byte) (int, error) {
	const most = 8 << 10
	t.text = append(t.text, p...)
	t.text = t.text[max(len(t.text)-most, 0):]
	return len(p), nil
}

func (t *tail) String() string {
	const most = 20
	lines := strings.Split(strings.TrimSpace(strings.ReplaceAll(string(t.text), "\r", "")), "\n")
	return strings.Join(lines[max(len(lines)-most, 0):], "\n")
}
