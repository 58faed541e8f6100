package command

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
)

// A program can print without end, but the node's memory and the records in Redis are limited. So its text goes to
// up to three places, each with a limit: the error of the job gets an excerpt, the log of the job gets the last
// lines, and the stored output of the job gets the most text.

// writers returns a writer that passes the program's text on to all these places.
func (p *process) writers() io.Writer {
	if p.jobOutput == nil {
		return &p.redraws
	}
	return io.MultiWriter(&p.redraws, p.jobOutput)
}

// flushWriters passes on the last line, which may lack its newline.
func (p *process) flushWriters() {
	p.redraws.Flush()
	p.lines.flush()
	if p.jobOutput != nil {
		p.jobOutput.Flush()
	}
}

// The excerpt keeps this many bytes of the beginning and of the end. They must fit into the error text of a job,
// with the exit status.
const (
	headBytes = 1 << 10
	tailBytes = 2 << 10

	maxExcerptBytes = headBytes + tailBytes + 256 // with the note between head and tail
)

// excerpt keeps the beginning and the end of a stream in bounded memory.
type excerpt struct {
	head []byte
	tail []byte // the last bytes after the head, at most twice tailBytes
	size int64  // the number of bytes in the whole stream
}

func (e *excerpt) Write(b []byte) (int, error) {
	written := len(b)
	e.size += int64(written)
	n := min(len(b), headBytes-len(e.head))
	e.head, b = append(e.head, b[:n]...), b[n:]
	if len(b) >= tailBytes {
		e.tail, b = e.tail[:0], b[len(b)-tailBytes:]
	}
	e.tail = append(e.tail, b...)
	if len(e.tail) > 2*tailBytes {
		e.tail = append(e.tail[:0], e.tail[len(e.tail)-tailBytes:]...)
	}
	return written, nil
}

// String returns head and tail, with a note of how much is missing between them. A line that was
// redrawn appears in its last state.
//
// In such a line, each byte that is not UTF-8 becomes a replacement character of three bytes. If binary output
// would grow beyond maxExcerptBytes in this way, String returns the bytes as the program has printed them.
func (e *excerpt) String() string {
	tail := e.tail[max(0, len(e.tail)-tailBytes):]
	left := e.size - int64(len(e.head)) - int64(len(tail))
	printed := string(e.head) + string(tail)
	if left > 0 {
		printed = fmt.Sprintf("%s\n[%d bytes left out]\n%s", e.head, left, tail)
	}
	shown := joboutput.LastStates(printed)
	if len(shown) > maxExcerptBytes {
		shown = printed
	}
	return strings.TrimSpace(shown)
}

// lineWriter passes the lines of a program's output to log. A line that was redrawn, such as a progress bar,
// is passed once, in its last state. Empty lines are dropped.
type lineWriter struct {
	log  func(string) // nil drops all lines
	line []byte
}

// maxLineBytes is far more than the log keeps of a line, because a line can contain several redraws.
const maxLineBytes = 16 << 10

func (w *lineWriter) Write(b []byte) (int, error) {
	for rest := b; w.log != nil && len(rest) > 0; {
		text, after, hasEnded := bytes.Cut(rest, []byte{'\n'})
		w.line = append(w.line, text[:min(len(text), maxLineBytes-len(w.line))]...)
		if hasEnded {
			w.flush()
		}
		rest = after
	}
	return len(b), nil
}

// flush ends the line.
func (w *lineWriter) flush() {
	if text := joboutput.LastStates(string(bytes.TrimRight(w.line, "\r"))); text != "" {
		w.log(text)
	}
	w.line = w.line[:0]
}
