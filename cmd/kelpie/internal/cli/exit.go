package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Scripts and supervisors act on the exit code of kelpie, and people on its message. A command supplies both by
// just returning an error. It can attach an exit code and a hint with Errorf and its relatives. For the errors of
// package queue, CodeOf knows the code. The function report prints the result in the same form for all commands:
// "kelpie: MESSAGE", and below it "hint: ADVICE".

// The exit codes. Those above 63 are taken from sysexits.h.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitUnproven    = 3
	ExitData        = 65
	ExitNotFound    = 66
	ExitUnreachable = 69
	ExitRefused     = 77
	ExitConfig      = 78
)

// ExitHelp is the table of exit codes for people.
const ExitHelp = `Exit codes:
  0    success; also if the reader of a list closes the pipe
  1    failed, or done in part; stderr names what failed. Also if Redis refuses writes
       (a replica, out of memory, MISCONF), if a queue is full, if a key has the wrong
       type, and if it is unknown whether a command was applied (the message says so)
  2    the command line is wrong: unknown command or flag, or an invalid value
  3    a chaos run without a clear result
  65   the input is bad: no valid line of JSONL, or a payload over the limit
  66   no such job, queue, flow, schedule or node
  69   Redis is not reachable, or still loading; the same for the database of an outbox
  77   Redis or that database refused the login or a command
  78   the configuration is bad: an invalid value in a file or an environment variable,
       settings that contradict each other, a Redis that is too old, a Redis Cluster
       without redis+cluster://, data of another format
  130  cut short by SIGINT (a node: by the second one)
  143  cut short by SIGTERM (a node: by the second one)`

// fault is an error with an exit code and a hint.
type fault struct {
	err  error
	code int    // exit code
	hint string // may be empty
}

func (f *fault) Error() string { return f.err.Error() }

func (f *fault) Unwrap() error { return f.err }

// Errorf returns an error with an exit code and a hint, which may be empty.
func Errorf(code int, hint, format string, args ...any) error {
	return &fault{err: fmt.Errorf(format, args...), code: code, hint: hint}
}

func Usagef(format string, args ...any) error { return Errorf(ExitUsage, "", format, args...) }

func BadDataf(format string, args ...any) error { return Errorf(ExitData, "", format, args...) }

func Failedf(format string, args ...any) error { return Errorf(ExitFailed, "", format, args...) }

func NotFoundf(hint, format string, args ...any) error {
	return Errorf(ExitNotFound, hint, format, args...)
}

func WithCode(code int, err error) error {
	return &fault{err: err, code: code, hint: HintOf(err)}
}

func WithHint(hint string, err error) error {
	return &fault{err: err, code: CodeOf(err), hint: hint}
}

func HintOf(err error) string {
	if f, ok := errors.AsType[*fault](err); ok {
		return f.hint
	}
	return ""
}

// codes gives the exit code for each known error, and the first match counts. ErrUnknown (the command may have been
// applied) comes first. Such an error can also match ErrUnreachable, whose code would tell a script that nothing
// was done.
var codes = []struct {
	err  error
	code int
}{
	{queue.ErrUnknown, ExitFailed},
	{queue.ErrNoJob, ExitNotFound}, {queue.ErrNoQueue, ExitNotFound},
	{queue.ErrRefused, ExitRefused},
	{queue.ErrUnreachable, ExitUnreachable}, {queue.ErrBusy, ExitUnreachable},
	{node.ErrConfig, ExitConfig}, {queue.ErrCluster, ExitConfig}, {queue.ErrFormat, ExitConfig},
	{queue.ErrTooLarge, ExitData},
	{queue.ErrBadInput, ExitUsage},
}

// CodeOf returns the exit code for an error. A code that was attached to the error wins over the table "codes", and
// the default is ExitFailed.
func CodeOf(err error) int {
	if f, ok := errors.AsType[*fault](err); ok {
		return f.code
	}
	var own interface{ ExitCode() int }
	if errors.As(err, &own) {
		return own.ExitCode()
	}
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return c.code
		}
	}
	return ExitFailed
}

// errPipeClosed ends a command silently: the reader of stdout has closed the pipe.
var errPipeClosed = errors.New("the reader of stdout has left")

// report writes why a command failed, and returns the exit code.
func report(w io.Writer, cmd *cobra.Command, err error) int {
	if err == nil || errors.Is(err, errPipeClosed) {
		return ExitOK
	}
	if !errors.As(err, new(runError)) {
		var f *fault
		if !errors.As(err, &f) {
			f = &fault{err: err, code: ExitUsage}
		}
		if f.hint == "" {
			f.hint = fmt.Sprintf("see %q", cmd.CommandPath()+" --help")
		}
		err = f
	}
	if errors.As(err, new(printedError)) {
		return CodeOf(err)
	}
	for line := range strings.SplitSeq(jobdata.PlainText(err), "\n") {
		if strings.HasPrefix(line, cmd.CommandPath()+": ") { // do not print the name of the program twice
			line = strings.TrimLeft(strings.TrimPrefix(line, "kelpie"), ": ")
		}
		fmt.Fprintln(w, "kelpie:", view.Printable(line))
	}
	if hint := HintOf(err); hint != "" {
		fmt.Fprintln(w, "hint:", view.Printable(hint))
	}
	return CodeOf(err)
}

type printedError struct{ error }

// Printed marks an error that was already written to stderr. Only its exit code is used.
func Printed(err error) error { return printedError{err} }

func (s printedError) Unwrap() error { return s.error }
