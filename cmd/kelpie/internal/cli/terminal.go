package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// The same command may be run by a person at a terminal, or by a script. A person should be asked before something
// is deleted, and see a progress bar. A script must never hang at a question, or find a bar in its log. The helpers
// here tell the two apart. Without a terminal, a command that would ask fails unless it has --yes or --dry-run, and
// no progress bar is shown.

// IsTerminal reports whether a stream is a terminal, so that a person sees it.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// CanDraw reports whether w is a terminal that can replace a line.
func CanDraw(w io.Writer) bool {
	kind := os.Getenv("TERM")
	return IsTerminal(w) && kind != "" && kind != "dumb"
}

// Confirmation holds the flags --yes and --dry-run.
type Confirmation struct {
	Yes    bool
	DryRun bool
}

func (a *Confirmation) Flags(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&a.Yes, "yes", "y", false, "do not ask; needed without a terminal")
	cmd.Flags().BoolVar(&a.DryRun, "dry-run", false, "only show what would be done")
	CommandLineOnly(cmd, "yes", "dry-run")
}

// Check fails if the command would have to ask, but has no terminal to ask on. Call it before the command does any
// work.
func (a *Confirmation) Check(cmd *cobra.Command, _ []string) error {
	if a.Yes || a.DryRun || IsTerminal(cmd.InOrStdin()) {
		return nil
	}
	return WithHint("--dry-run shows what would be done",
		Usagef("%s: --yes is missing, and stdin is not a terminal", cmd.CommandPath()))
}

// Ask asks on the terminal, and returns nil if the answer is yes.
func (a *Confirmation) Ask(cmd *cobra.Command, question string) error {
	if a.Yes {
		return nil
	}
	screen, done, err := screenOf(cmd)
	if err != nil {
		return Usagef("--yes is missing, and the prompt cannot be shown: %w", err)
	}
	defer done()
	fmt.Fprint(screen, OneLine(question), " [y/N] ")
	answer, err := Interruptible(cmd.Context(), "nothing was done", func() (string, error) {
		return bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	})
	if cause := context.Cause(cmd.Context()); cause != nil {
		fmt.Fprintln(screen)
		return err
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	if err != nil {
		fmt.Fprintln(screen) // the input ended without a line break, so the cursor is still behind the question
	}
	return Failedf("not confirmed: nothing was done")
}

// screenOf returns where a question is visible: stderr, or the terminal itself if stderr is
// redirected.
func screenOf(cmd *cobra.Command) (screen io.Writer, done func(), err error) {
	if IsTerminal(cmd.ErrOrStderr()) {
		return cmd.ErrOrStderr(), func() {}, nil
	}
	tty, err := os.OpenFile("/dev/tty", os.O_WRONLY, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("there is no terminal: %w", FileError(err))
	}
	return tty, func() { _ = tty.Close() }, nil
}

// ProgressBar shows on a terminal how much is done. The zero value shows nothing.
type ProgressBar struct{ bar *progressbar.ProgressBar }

// NewProgressBar returns a bar that moves up to total; -1 is an unknown total.
func NewProgressBar(w io.Writer, what string, total int64, more ...progressbar.Option) ProgressBar {
	return ProgressBar{progressbar.NewOptions64(total, append([]progressbar.Option{
		progressbar.OptionSetWriter(w),
		progressbar.OptionSetDescription(what),
		progressbar.OptionThrottle(100 * time.Millisecond),
		progressbar.OptionFullWidth(),
		progressbar.OptionClearOnFinish(),
	}, more...)...)}
}

// NewCountBar returns a bar for an action on total jobs.
func NewCountBar(cmd *cobra.Command, what string, total int64) ProgressBar {
	if !IsTerminal(cmd.ErrOrStderr()) || total <= 0 {
		return ProgressBar{}
	}
	return NewProgressBar(cmd.ErrOrStderr(), what, total, progressbar.OptionShowCount())
}

// NewInputBar returns a bar for the bytes that an enqueue has read from its input. It shows nothing if stdout is a
// terminal too, because the ids that are printed there would break the bar.
func NewInputBar(cmd *cobra.Command, in io.Reader) ProgressBar {
	if !IsTerminal(cmd.ErrOrStderr()) || IsTerminal(cmd.OutOrStdout()) {
		return ProgressBar{}
	}
	size := int64(-1)
	if f, ok := in.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			size = info.Size()
		}
	}
	return NewProgressBar(cmd.ErrOrStderr(), "enqueue", size, progressbar.OptionShowBytes(true))
}

// Shown reports whether there is a bar to see.
func (b ProgressBar) Shown() bool { return b.bar != nil }

// Describe changes the text before the bar.
func (b ProgressBar) Describe(text string) { b.bar.Describe(text) }

// Set moves the bar. An error of drawing is ignored.
func (b ProgressBar) Set(n int64) {
	if b.bar != nil {
		_ = b.bar.Set64(n)
	}
}

// Clear erases the bar, so that a line of text can be printed.
func (b ProgressBar) Clear() {
	if b.bar != nil {
		_ = b.bar.Clear()
	}
}

// Input is an opened input.
type Input struct {
	Reader io.Reader
	Close  func()
}

// OpenInput opens a file, or stdin if path is "-".
func OpenInput(cmd *cobra.Command, path string) (Input, error) {
	if path == "-" {
		return Input{cmd.InOrStdin(), func() {}}, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return Input{}, BadDataf("%s: %w", path, FileError(err))
	}
	return Input{file, func() { _ = file.Close() }}, nil
}

// Interruptible calls read, and returns its result. If ctx ends first, it returns the cause at once, with
// consequence appended, such as "nothing was done". A blocked read cannot be cancelled, so its goroutine then stays
// until the process exits.
func Interruptible[T any](ctx context.Context, consequence string, read func() (T, error)) (T, error) {
	type outcome struct {
		v   T
		err error
	}
	result := make(chan outcome, 1)
	go func() {
		v, err := read()
		result <- outcome{v, err}
	}()
	select {
	case o := <-result:
		return o.v, o.err
	case <-ctx.Done():
		var none T
		return none, fmt.Errorf("%w; %s", context.Cause(ctx), consequence)
	}
}

// FileError strips the operation and the path from a file error, for messages that already
// name the file.
func FileError(err error) error {
	if path, ok := errors.AsType[*os.PathError](err); ok {
		return path.Err
	}
	return err
}
