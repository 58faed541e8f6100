package command

import (
	"bytes"

	"github.com/kelpiehq/kelpie/internal/store"
)

// lineWriter passes the lines of a program's output to log. A carriage return ends a line too,
// as in a progress bar. Empty lines are dropped.
type lineWriter struct {
	log  func(string) // nil drops all lines
	line []byte       // at most one byte more than a log line has, so that the log marks the cut
}

func (w *lineWriter) Write(b []byte) (int, error) {
	for rest := b; w.log != nil && len(rest) > 0; {
		end := bytes.IndexAny(rest, "\r\n")
		if end < 0 {
			w.add(rest)
			break
		}
		w.add(rest[:end])
		w.flush()
		rest = rest[end+1:]
	}
	return len(b), nil
}

func (w *lineWriter) add(b []byte) {
	w.line = append(w.line, b[:min(len(b), store.MaxLogLine+1-len(w.line))]...)
}

// flush ends the line.
func (w *lineWriter) flush() {
	if len(w.line) > 0 {
		w.log(string(w.line))
		w.line = w.line[:0]
	}
}
