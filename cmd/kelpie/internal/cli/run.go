// Package cli has what all commands of kelpie share: how they run, end, print and read
// their flags.
//
// Data goes to stdout, everything else to stderr, so that each command can be part of a
// pipe. An error is one sentence that starts with "kelpie:", often with a hint below it.
// With --json a command prints one JSON value. A list is an array, [] if it is empty, and
// is written item by item, so a list of any length fits in memory.
//
// Each flag has an environment variable (--drain-timeout: KELPIE_DRAIN_TIMEOUT); the flag
// wins. Flags that confirm an action, such as --yes and --all, have none, and neither have
// the sizes of a bench. The exit codes are those of sysexits.h where one fits; see exit.go.
//
// Not promised: the tables for people. They may change with any release. Scripts read the
// JSON.
package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/internal/basics/release"
	"github.com/kelpiehq/kelpie/queue"
)

// Main runs the program and returns its exit code.
func Main(root *cobra.Command, args []string, in io.Reader, out, errOut io.Writer) int {
	// Without SIGPIPE a closed pipe is an error of the write: a list ends silently, an
	// enqueue says where it stopped, and a node continues without its log. The signal is
	// received and not ignored, since the programs that a node runs would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	redis.SetLogger(noLog{})
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	helpError := checkHelp(root)
	cmd, err := root.ExecuteContextC(context.WithValue(context.Background(), argsKey{}, args))
	switch unwritten := writeError(err); {
	case err == nil && *helpError != nil:
		err = runError{*helpError}
	case unwritten != nil && !errors.As(err, new(runError)):
		err = runError{unwritten}
	}
	var lastWords bytes.Buffer
	code := report(forJournal(errOut, &lastWords, asError), cmd, err)
	writeLastWords(errOut, lastWords.Bytes())
	return code
}

// noLog drops what the Redis library would print. Every fault is returned as an error, too.
type noLog struct{}

func (noLog) Printf(context.Context, string, ...any) {}

// argsKey is the key of all arguments in the context of a command.
type argsKey struct{}

// CommandLine returns the arguments of a command with its flags, to read them again.
func CommandLine(cmd *cobra.Command) []string {
	all, _ := cmd.Context().Value(argsKey{}).([]string)
	_, own, _ := cmd.Root().Find(all) // it was found before
	return own
}

// RunFunc is the body of a command.
type RunFunc func(cmd *cobra.Command, args []string) error

// runError is an error of the body of a command. Any other error comes from cobra, which
// refused the command line.
type runError struct{ error }

func (r runError) Unwrap() error { return r.error }

// Run makes the body of a command. The first SIGINT, SIGTERM or SIGHUP cancels its context. A
// second SIGINT or SIGTERM ends the process.
func Run(do RunFunc) RunFunc {
	return func(cmd *cobra.Command, args []string) error {
		ctx, cancel := context.WithCancelCause(cmd.Context())
		defer cancel(nil)
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		if !signal.Ignored(syscall.SIGHUP) { // as under nohup
			signal.Notify(signals, syscall.SIGHUP)
			signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // a terminal that closes may send two
		}
		defer signal.Stop(signals)
		stop := Background(func(running context.Context) {
			select {
			case s := <-signals:
				signal.Stop(signals)
				cancel(Interrupted{s})
			case <-running.Done():
			}
		})
		cmd.SetContext(ctx)
		err := do(cmd, args)
		stop()
		return MarkInterrupted(ctx, err)
	}
}

// Background runs f in a goroutine. stop cancels the context of f and waits until f returns.
func Background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// RunOwnSignals makes the body of a command that handles signals itself.
func RunOwnSignals(do RunFunc) RunFunc {
	return func(cmd *cobra.Command, args []string) error {
		return MarkInterrupted(context.Background(), do(cmd, args))
	}
}

// MarkInterrupted gives an error the exit code of the signal that has caused it.
func MarkInterrupted(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if cause, ok := context.Cause(ctx).(Interrupted); ok {
		err = WithCode(SignalCode(cause.Signal), cause.explain(err))
	}
	return runError{err}
}

// Interrupted is the cause of a context that a signal has cancelled.
type Interrupted struct{ Signal os.Signal }

func (i Interrupted) Error() string { return "cut short by a signal (" + i.Signal.String() + ")" }

// explain names the signal in the error of a call that it has ended.
func (i Interrupted) explain(err error) error {
	text, canceled := err.Error(), context.Canceled.Error()
	switch {
	case strings.Contains(text, i.Error()):
		text = strings.Replace(text, canceled+": ", "", 1)
	case strings.Contains(text, canceled):
		text = strings.Replace(text, canceled, i.Error(), 1)
	case errors.Is(err, context.Canceled), CodeOf(err) == ExitUnreachable:
		text = i.Error() + "; " + text
	}
	return reworded{err, text}
}

// reworded is an error with another text.
type reworded struct {
	error
	text string
}

func (r reworded) Error() string { return r.text }
func (r reworded) Unwrap() error { return r.error }

// SignalCode is the exit code for a signal, as shells have it: 128 and its number.
func SignalCode(s os.Signal) int {
	if n, ok := s.(syscall.Signal); ok {
		return 128 + int(n)
	}
	return ExitFailed
}

// AddHelpCommands adds cobra's own commands, help and completion. Like all others they
// refuse unknown arguments.
func AddHelpCommands(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "help":
			cmd.Args = func(cmd *cobra.Command, args []string) error {
				topic, rest, err := cmd.Root().Find(args)
				if err != nil {
					return err
				}
				return KnownCommand(topic, rest)
			}
		case "completion":
			Group(cmd)
		}
	}
}

// checkHelp records a failure to write the help text, which cobra would ignore.
func checkHelp(root *cobra.Command) (unwritten *error) {
	help := root.HelpFunc()
	unwritten = new(error)
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		var text bytes.Buffer
		stdout := cmd.OutOrStdout()
		cmd.SetOut(&text)
		help(cmd, args)
		cmd.SetOut(stdout)
		*unwritten = NewOutput(cmd, false).PrintAll(text.String())
	})
	return unwritten
}

// writeError converts a failed write of cobra to the error that Output would return. It
// returns nil for any other error.
func writeError(err error) error {
	if path, ok := errors.AsType[*os.PathError](err); ok && path.Op == "write" {
		return new(Output).keep(err)
	}
	return nil
}

// Group returns a command that only groups others. Without one of them it is an error:
// cobra would print the help and succeed, even for an unknown name.
func Group(cmd *cobra.Command, below ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(below...)
	cmd.Args = KnownCommand
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var names []string
		for _, c := range cmd.Commands() {
			if !c.Hidden {
				names = append(names, c.Name())
			}
		}
		return Usagef("%s: a command is missing, one of %s", cmd.CommandPath(), strings.Join(names, ", "))
	}
	return cmd
}

// KnownCommand rejects any argument as an unknown subcommand, and suggests similar names.
func KnownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	err := Usagef("unknown command %s for %q", QuoteArg(args[0]), cmd.CommandPath())
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		return WithHint("did you mean "+strings.Join(near, " or ")+"?", err)
	}
	return err
}

// ExactArgs requires n arguments. The error for too few names what as missing.
func ExactArgs(n int, what string) cobra.PositionalArgs { return ArgsBetween(n, n, what) }

// MaxArgs allows up to n arguments.
func MaxArgs(n int) cobra.PositionalArgs { return ArgsBetween(0, n, "") }

// NamesNeeded requires at least one queue or node name.
func NamesNeeded(what string) cobra.PositionalArgs {
	return ArgsBetween(1, math.MaxInt, "the name of a "+what)
}

// ArgsBetween requires least to most arguments. what names a missing one.
func ArgsBetween(least, most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return Usagef("%s: %s is missing", cmd.CommandPath(), what)
		case len(args) > most:
			return Usagef("%s: unexpected argument %s", cmd.CommandPath(), QuoteArg(args[most]))
		}
		return nil
	}
}

// QuoteArg quotes an argument for an error. Of a URL that may have a password it keeps the scheme.
func QuoteArg(arg string) string {
	if scheme, rest, ok := strings.Cut(arg, "://"); ok && strings.ContainsAny(rest, "@=") {
		arg = scheme + "://..."
	}
	return strconv.Quote(arg)
}

// CheckNames checks arguments that are names of queues or nodes.
func CheckNames(what string, names []string) error {
	for _, name := range names {
		if err := queue.CheckName(what, name); err != nil {
			return Usagef("%w", err)
		}
	}
	return nil
}

// Version is the version that the linker was given, "" for none.
var Version string

// BuildInfo is the JSON of the version.
type BuildInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"` // "" if the build did not know it
	Modified bool   `json:"modified"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// Build returns the version and build details of this binary.
func Build() BuildInfo {
	v := BuildInfo{Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	module := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				v.Commit = s.Value
			case "vcs.modified":
				v.Modified = s.Value == "true"
			}
		}
		module = info.Main.Version
	}
	v.Version = cmp.Or(Version, release.Version(module))
	return v
}

func (v BuildInfo) String() string {
	commit := "commit " + cmp.Or(v.Commit, "unknown")
	if v.Modified {
		commit += ", modified"
	}
	return "kelpie " + v.Version + " (" + commit + ", " + v.Go + ", " + v.Platform + ")"
}
