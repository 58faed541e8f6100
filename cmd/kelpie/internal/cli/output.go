package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// Most commands print either text for people or, with --json, JSON for scripts. Output and Listing do that for
// them, and handle the cases that each command would otherwise get wrong: a reader such as "head" that closes the
// pipe, a list too long for memory, and control characters in users' data that a terminal would act on. The rest of
// the file formats numbers, durations and lists for messages.

// Output is the buffered standard output of a command. After a write has failed, every later call returns that
// error. If the reader has closed the pipe, the error is errPipeClosed, which ends the command silently, unless
// Strict is set.
type Output struct {
	W      *bufio.Writer
	JSON   bool
	Strict bool // a closed pipe is an error, since the command changes something
	Screen bool // the output is a terminal, where control characters have an effect
	err    error
}

// JSONFlag adds --json.
func JSONFlag(cmd *cobra.Command, v *bool, what string) {
	cmd.Flags().BoolVar(v, "json", false, "print "+what)
}

func NewOutput(cmd *cobra.Command, asJSON bool) *Output {
	return &Output{W: bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10), JSON: asJSON, Screen: IsTerminal(cmd.OutOrStdout())}
}

func (o *Output) Print(parts ...string) error {
	_, err := o.W.WriteString(strings.Join(parts, ""))
	return o.keep(err)
}

func (o *Output) Flush() error { return o.keep(o.W.Flush()) }

// keep records the first write error and returns it.
func (o *Output) keep(err error) error {
	switch {
	case err == nil, o.err != nil:
	case errors.Is(err, syscall.EPIPE) && !o.Strict:
		o.err = errPipeClosed
	default:
		o.err = Failedf("stdout: %w", FileError(err))
	}
	return o.err
}

// PrintAll prints text and flushes it.
func (o *Output) PrintAll(text string) error { return cmp.Or(o.Print(text), o.Flush()) }

// Result prints the result of a command: v with --json, else a line of text.
func (o *Output) Result(v any, line string) error {
	if o.JSON {
		return o.PrintJSON(v)
	}
	return o.PrintAll(line + "\n")
}

// PrintJSON prints one JSON value.
func (o *Output) PrintJSON(v any) error {
	b, err := EncodeJSON(v)
	if err != nil {
		return err
	}
	if o.Screen {
		b = view.EscapeControls(b)
	}
	return o.PrintAll(string(b) + "\n")
}

// EncodeJSON encodes v without the escapes for HTML, but with escapes for the control characters that a terminal
// would act on. A json.RawMessage is returned unchanged.
func EncodeJSON(v any) ([]byte, error) {
	if b, ok := v.(json.RawMessage); ok {
		return b, nil // Marshal would compact it
	}
	var buf bytes.Buffer
	e := json.NewEncoder(&buf)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return view.EscapeControls(bytes.TrimSuffix(buf.Bytes(), []byte("\n"))), nil
}

// Listing writes a list to stdout item by item, as a table or as a JSON array with one item on each line. It holds
// at most pageRows rows in memory.
type Listing struct {
	Out    *Output
	Header []string
	rows   [][]string
	N      int
}

// pageRows is how many rows of a table are collected and aligned together.
const pageRows = 200

func (o *Output) Listing(header ...string) *Listing { return &Listing{Out: o, Header: header} }

// Add adds an item, given as a value for JSON and as the cells of a row.
func (l *Listing) Add(v any, row ...string) error {
	l.N++
	if l.Out.JSON {
		b, err := EncodeJSON(v)
		if err != nil {
			return err
		}
		return l.Out.Print(map[bool]string{true: "[\n", false: ",\n"}[l.N == 1], string(b))
	}
	if l.rows = append(l.rows, row); len(l.rows) == pageRows {
		return l.page()
	}
	return l.Out.err
}

func (l *Listing) page() error {
	w := tabwriter.NewWriter(l.Out.W, 2, 0, 2, ' ', 0)
	if l.N <= pageRows {
		l.rows = append([][]string{l.Header}, l.rows...)
	}
	for _, row := range l.rows {
		fmt.Fprintln(w, strings.Join(Map(row, OneLine), "\t"))
	}
	l.rows = nil
	return cmp.Or(l.Out.keep(w.Flush()), l.Out.Flush())
}

// End finishes the list. If a table has no rows, it writes the argument "empty", such as "no jobs", to w instead.
func (l *Listing) End(w io.Writer, empty string) error {
	switch {
	case l.Out.JSON && l.N == 0:
		_ = l.Out.Print("[]\n")
	case l.Out.JSON:
		_ = l.Out.Print("\n]\n")
	case l.N == 0 && empty != "":
		fmt.Fprintln(w, empty)
	case len(l.rows) > 0:
		return l.page()
	}
	return l.Out.Flush()
}

// EndPartial is like End for a list that may be incomplete. The error "missing" says why items are missing, or is
// nil. EndPartial returns that error, unless the write fails.
func (l *Listing) EndPartial(missing error, w io.Writer, empty string) error {
	if missing != nil {
		empty = "" // do not claim that there are no items
	}
	return cmp.Or(l.End(w, empty), missing)
}

// TimeFormat is RFC 3339 with milliseconds in UTC.
const TimeFormat = view.TimeFormat

// JSONTime is a time that is null in JSON and "-" in a table if it is zero.
type JSONTime = view.Time

// FormatDuration rounds a duration for people.
func FormatDuration(d time.Duration) string { return view.FormatDuration(d) }

// Map returns f(item) for each item. The result is never nil, so its JSON is an array.
func Map[T, R any](items []T, f func(T) R) []R { return view.Map(items, f) }

// OneLine makes a text safe to print on one line, as in a cell of a table. An empty text becomes "-".
func OneLine(s string) string {
	if s == "" {
		return "-"
	}
	return view.Printable(s)
}

// FormatCount formats a number with separators: 12,345.
func FormatCount(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Plural formats a count with the right form of its noun: "1 crash", "2 crashes".
func Plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// CountJobs formats a number of jobs, such as "1 job" or "1,200 dead jobs".
func CountJobs(n int64, adjective string) string {
	noun := "jobs"
	if n == 1 {
		noun = "job"
	}
	if adjective != "" {
		noun = adjective + " " + noun
	}
	return FormatCount(n) + " " + noun
}

// JoinWords joins words for a sentence: a, b or c.
func JoinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}

func Capitalize(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// Clip cuts a text after at most 120 bytes, so that a huge value does not flood an error message. It cuts between
// two characters.
func Clip(s string) string {
	const most = 120
	if len(s) <= most {
		return s
	}
	end := most
	for end > most-utf8.UTFMax+1 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + "..."
}

// ShellQuote quotes a text for a shell if it is necessary.
func ShellQuote(s string) string { return view.ShellQuote(s) }

// RoughDuration formats a duration as a whole number of seconds, minutes, hours or days.
func RoughDuration(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", max(1, int(d/time.Second)))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", int(d.Round(time.Minute)/time.Minute))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Round(time.Hour)/time.Hour))
	}
	return fmt.Sprintf("%d days", int(d/(24*time.Hour)))
}

// FirstOf lists up to 8 names, and how many more there are.
func FirstOf(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// previewBytes is how much of a payload is shown to people.
const previewBytes = 1 << 10

// Preview shows the start of a payload or a result.
func Preview(data []byte) string {
	if !utf8.Valid(data) || bytes.ContainsFunc(data, isBinary) {
		return fmt.Sprintf("(%d bytes of binary data; --json prints them)", len(data))
	}
	text := strings.ToValidUTF8(string(data[:min(len(data), previewBytes)]), "")
	if len(text) < len(data) {
		text += fmt.Sprintf("… (%d bytes in all; --json prints them)", len(data))
	}
	return text
}

func isBinary(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r) }

// Shorten cuts a text to a number of characters.
func Shorten(s string, runes int) string {
	if utf8.RuneCountInString(s) > runes {
		return fmt.Sprintf("%.*s…", runes, s)
	}
	return s
}
