// Package remote runs shell scripts as root on a host, with the system's ssh.
//
// A script travels by standard input, so that no other user of either computer sees its secrets.
package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// DefaultSSH notices a host that does not answer, or no longer does.
const DefaultSSH = "ssh -o ConnectTimeout=15 -o ServerAliveInterval=15"

// Host is a way to log in. The zero value is this computer.
type Host struct {
	Name string   // as ssh takes it
	SSH  []string // the command, with its options
	Sudo bool
}

var validName = regexp.MustCompile(`^[A-Za-z0-9_.][A-Za-z0-9_.@-]*$`)

// IsName reports a name that ssh cannot take for an option, and no shell for code.
func IsName(name string) bool { return validName.MatchString(name) }

// Quote returns a command line in which each word stays text.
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

// IsLost reports that ssh could not log in, or has lost its connection.
func IsLost(err error) bool {
	failed, ok := errors.AsType[*Error](err)
	return ok && failed.Code == 255
}

// command returns the process that runs a command line on the host.
func (h Host) command(ctx context.Context, line string) *exec.Cmd {
	if h.Sudo {
		line = "sudo -n " + line
	}
	words := []string{"sh", "-c", line}
	if h.Name != "" {
		words = slices.Concat(h.SSH, []string{h.Name, line})
	}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.WaitDelay = time.Second // a shared connection of ssh may keep the output open
	return cmd
}

// shell gives a script the addresses of its connection as $1, since sudo hides that variable.
const shell = `sh -eus -- "$SSH_CONNECTION"`

// whole keeps a script that arrives in part from running, and its commands from reading the rest.
func whole(script string) string { return "{\n" + script + "\n} </dev/null\n" }

// Run runs a script. Either writer may be nil.
func (h Host) Run(ctx context.Context, script string, stdout, stderr io.Writer) error {
	return run(ctx, h.command(ctx, shell), strings.NewReader(whole(script)), stdout, stderr)
}

// Upload writes a file that only root can read.
func (h Host) Upload(ctx context.Context, content io.Reader, path string) error {
	const script = `umask 077; mkdir -p "${1%/*}"; rm -f "$1"; cat >"$1"`
	// A file would be passed to ssh itself, which would then outlive a kill of this program.
	return run(ctx, h.command(ctx, Quote("sh", "-ec", script, "sh", path)), struct{ io.Reader }{content}, nil, nil)
}

func run(ctx context.Context, cmd *exec.Cmd, stdin io.Reader, stdout, stderr io.Writer) error {
	var last tail
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, &last
	if stderr != nil {
		cmd.Stderr = io.MultiWriter(&last, stderr)
	}
	return explain(ctx, cmd.Run(), &last)
}

func explain(ctx context.Context, err error, stderr *tail) error {
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return &Error{exit.ExitCode(), stderr.String()}
	}
	return err
}

// tail keeps the end of an output.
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
