package cli

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"os"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/logqueue"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// Commands that run for long, such as "kelpie node", write a log to standard error. Its form depends on who reads
// it. A person at a terminal gets text. Anything else gets JSON, and under systemd each line also gets a priority
// that the journal understands.

// NewLog returns a logger that writes to w. It also redirects the standard library's log there, which net/http
// uses.
//
// A node must keep working if the reader of its log hangs or exits. So if w is a file, the lines go through a queue
// (package logqueue), which drops lines rather than block. After NewLog, a command must write nothing else to w,
// because that write could block.
func NewLog(w io.Writer, level zerolog.Level) zerolog.Logger {
	zerolog.TimeFieldFormat = TimeFormat
	zerolog.ErrorHandler = func(error) {}
	to := w
	if f, ok := w.(*os.File); ok {
		to = logqueue.ForFile(f, func(dropped int) []byte {
			var line bytes.Buffer
			notice := formatFor(f, &line)
			notice.Warn().Int("dropped", dropped).Msg(logqueue.Message)
			return line.Bytes()
		})
	}
	l := formatFor(w, to).Level(level)
	log.SetFlags(0)
	log.SetOutput(l.With().Str(zerolog.LevelFieldName, zerolog.LevelWarnValue).Logger())
	return l
}

// formatFor returns a logger that writes to "to". Its format depends on stream, which is where the lines end up.
func formatFor(stream, to io.Writer) zerolog.Logger {
	to = forJournal(stream, to, asWarning) // lines without a level come from the standard library's log
	if IsTerminal(stream) {
		to = console(to)
	}
	return zerolog.New(to).With().Timestamp().Logger()
}

// writeLastWords writes the final error message of a command, which may be empty. If the command has made a log,
// the message is queued behind the lines that are still waiting, and the exit waits at most 2 s for all of them.
func writeLastWords(stderr io.Writer, text []byte) {
	f, _ := stderr.(*os.File)
	if queued := logqueue.Existing(f); queued != nil {
		queued.Flush(text)
	} else if len(text) > 0 {
		_, _ = stderr.Write(text)
	}
}

// console returns a writer that formats lines for a terminal. zerolog quotes text fields, but not the message or
// the items of lists. So control characters in those are made harmless here.
func console(w io.Writer) zerolog.ConsoleWriter {
	return zerolog.ConsoleWriter{
		Out: w, TimeFormat: time.TimeOnly + ".000", NoColor: os.Getenv("NO_COLOR") != "",
		FormatPrepare: func(fields map[string]any) error {
			if s, ok := fields[zerolog.MessageFieldName].(string); ok {
				fields[zerolog.MessageFieldName] = view.Printable(s)
			}
			for _, field := range fields {
				list, _ := field.([]any)
				for i := range list {
					if s, ok := list[i].(string); ok {
						list[i] = view.Printable(s)
					}
				}
			}
			return nil
		},
	}
}

// journal writes a priority before each line, so that "journalctl -p warning" finds warnings
// and errors.
type journal struct {
	to       io.Writer
	priority byte // the priority of lines without a level
}

const (
	asError   = '3'
	asWarning = '4'
	asInfo    = '6'
	asDebug   = '7'
)

// forJournal returns w with a priority added to each line, if stream is connected to the journal of systemd.
// Otherwise it returns w itself. stream is where the lines written to w end up.
func forJournal(stream, w io.Writer, priority byte) io.Writer {
	if f, ok := stream.(*os.File); ok && leadsToJournal(f, os.Getenv("JOURNAL_STREAM")) {
		return journal{w, priority}
	}
	return w
}

// leadsToJournal reports whether f is the stream that systemd has connected to its journal. stream is the variable
// JOURNAL_STREAM, which holds the device and inode of that stream. It is not enough that the variable is set,
// because a process with another output can inherit it.
func leadsToJournal(f *os.File, stream string) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && stream == fmt.Sprintf("%d:%d", s.Dev, s.Ino)
}

func (j journal) Write(text []byte) (int, error) { return j.write(text, j.priority) }

// WriteLevel implements zerolog.LevelWriter.
func (j journal) WriteLevel(level zerolog.Level, line []byte) (int, error) {
	switch {
	case level == zerolog.NoLevel:
		return j.write(line, j.priority)
	case level >= zerolog.ErrorLevel:
		return j.write(line, asError)
	case level == zerolog.WarnLevel:
		return j.write(line, asWarning)
	case level == zerolog.InfoLevel:
		return j.write(line, asInfo)
	}
	return j.write(line, asDebug)
}

func (j journal) write(text []byte, priority byte) (int, error) {
	var out bytes.Buffer
	for line := range bytes.Lines(text) {
		out.Write([]byte{'<', priority, '>'})
		out.Write(line)
	}
	if _, err := j.to.Write(out.Bytes()); err != nil {
		return 0, err
	}
	return len(text), nil
}
