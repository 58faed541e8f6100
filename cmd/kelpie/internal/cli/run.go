// Package cli contains what all commands of kelpie share: how they start and end, print their results, and read
// their flags. This file runs a command: it turns signals into a cancelled context, checks the arguments, and turns
// the returned error into an exit code.
//
// Data goes to stdout and everything else to stderr, so that each command can be part of a pipe. An error is one
// sentence that starts with "kelpie:", often with a hint below it. With --json a command prints one JSON value. A
// list is an array, [] if it is empty. It is written item by item, so that a list of any length needs little
// memory.
//
// Most flags have an environment variable, such as KELPIE_DRAIN_TIMEOUT for --drain-timeout, and the flag wins if
// both are set. Flags that are marked with CommandLineOnly have no variable, above all those that confirm an
// action, such as --yes and --all. The exit codes come from sysexits.h where one fits; see exit.go.
//
// Not promised: the tables for people may change with any release. Scripts should read the JSON.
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
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Main runs the program and returns its exit code.
func Main(root *cobra.Command, args []string, in io.Reader, out, errOut io.Writer) int {
	// Catch SIGPIPE, so that a closed pipe makes the write fail instead of killing the process. A list then ends
	// silently, an enqueue says where it stopped, and a node continues without its log. The signal is caught and
	// not ignored, because the programs that a node runs would inherit an ignored signal.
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

// noLog drops what the Redis library would print. Nothing is lost, because the library also returns each fault as
// an error.
type noLog struct{}

func (noLog) Printf(context.Context, string, ...any) {}

// argsKey is the key under which the context of a command holds the program's arguments.
type argsKey struct{}

// CommandLine returns the flags and arguments that were given to a command, so that they can be parsed again.
func CommandLine(cmd *cobra.Command) []string {
	all, _ := cmd.Context().Value(argsKey{}).([]string)
	_, own, _ := cmd.Root().Find(all) // cannot fail: cobra has found this command before
	return own
}

// RunFunc is the body of a command.
type RunFunc func(cmd *cobra.Command, args []string) error

// runError marks an error that the body of a command has returned. Any other error comes from cobra, which has
// refused the command line.
type runError struct{ error }

func (r runError) Unwrap() error { return r.error }

// Run wraps the body of a command. The first SIGINT, SIGTERM or SIGHUP cancels the command's context, so that it
// can clean up. A second SIGINT or SIGTERM ends the process.
func Run(do RunFunc) RunFunc {
	return func(cmd *cobra.Command, args []string) error {
		ctx, cancel := context.WithCancelCause(cmd.Context())
		defer cancel(nil)
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		if !signal.Ignored(syscall.SIGHUP) { // under nohup, SIGHUP must stay ignored
			signal.Notify(signals, syscall.SIGHUP)
			// Also swallow a second SIGHUP, which a closing terminal may send.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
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

// RunOwnSignals is like Run for a command that handles signals itself.
func RunOwnSignals(do RunFunc) RunFunc {
	return func(cmd *cobra.Command, args []string) error {
		return MarkInterrupted(context.Background(), do(cmd, args))
	}
}

// MarkInterrupted marks err as coming from the body of a command. If a signal has cancelled ctx, it also gives err
// the exit code of that signal.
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

// explain rewords the error of a call that the signal has ended, so that it names the signal instead of "context
// canceled".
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

// SignalCode returns the exit code for a signal by the convention of shells: 128 plus the signal's number.
func SignalCode(s os.Signal) int {
	if n, ok := s.(syscall.Signal); ok {
		return 128 + int(n)
	}
	return ExitFailed
}

// AddHelpCommands adds cobra's own commands, help and completion, and makes them refuse unknown arguments as all
// other commands do.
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

// Group makes cmd a command that only groups the given subcommands. Running it without a valid subcommand is a
// usage error. By default cobra would print the help and succeed, even for an unknown name.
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

// ExactArgs requires n arguments. what names the missing argument in the error, such as "the backup".
func ExactArgs(n int, what string) cobra.PositionalArgs { return ArgsBetween(n, n, what) }

// MaxArgs allows up to n arguments.
func MaxArgs(n int) cobra.PositionalArgs { return ArgsBetween(0, n, "") }

// NamesNeeded requires at least one queue or node name.
func NamesNeeded(what string) cobra.PositionalArgs {
	return ArgsBetween(1, math.MaxInt, "the name of a "+what)
}

// ArgsBetween requires between least and most arguments. what names the missing argument in the error.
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

// QuoteArg quotes an argument for an error message. If it is a URL that may contain a password, only its scheme is
// kept.
func QuoteArg(arg string) string {
	if scheme, rest, ok := strings.Cut(arg, "://"); ok && strings.ContainsAny(rest, "@=") {
		arg = scheme + "://..."
	}
	return strconv.Quote(arg)
}

// CheckNames checks arguments that are names of queues or nodes.
func CheckNames(what string, names []string) error {
	for _, name := range names {
		if err := jobdata.CheckName(what, name); err != nil {
			return Usagef("%w", err)
		}
	}
	return nil
}

// Version is set by the linker in a release build, and is "" otherwise.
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
