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

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// NewLog returns a log as text for a terminal, or else as JSON. Lines that cannot be written
// are dropped: a node must outlive the reader of its log. The log of the standard library,
// which net/http uses, goes there, too.
func NewLog(w io.Writer, level zerolog.Level) zerolog.Logger {
	zerolog.TimeFieldFormat = TimeFormat
	zerolog.ErrorHandler = func(error) {}
	w = forJournal(w, asWarning) // for the log of the standard library
	if IsTerminal(w) {
		w = console(w)
	}
	l := zerolog.New(w).Level(level).With().Timestamp().Logger()
	log.SetFlags(0)
	log.SetOutput(l.With().Str(zerolog.LevelFieldName, zerolog.LevelWarnValue).Logger())
	return l
}

// console writes lines for a terminal. zerolog quotes text fields, but not the message and
// lists: their control characters are removed here.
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
	priority byte // of lines without a level
}

const (
	asError   = '3'
	asWarning = '4'
	asInfo    = '6'
	asDebug   = '7'
)

// forJournal returns a writer with priorities if w is connected to the journal of systemd,
// else w itself.
func forJournal(w io.Writer, priority byte) io.Writer {
	if f, ok := w.(*os.File); ok && leadsToJournal(f, os.Getenv("JOURNAL_STREAM")) {
		return journal{w, priority}
	}
	return w
}

// leadsToJournal compares a file with JOURNAL_STREAM, which has the device and inode of the
// stream that systemd opened. A process with another output can inherit the variable.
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
