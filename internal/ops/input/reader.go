package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/queue"
)

// Job files come from many tools. They may contain one object on each line, one large JSON array, or indented
// objects, and may be UTF-8 or UTF-16. They can also be of any size. The two readers here cut such an input into
// lines (Lines) or into the texts of single jobs (Jobs), in bounded memory. They keep track of the position, so
// that an error can name its line.

// Sizes in bytes.
const (
	MaxLine    = 2 * queue.DefaultMaxPayload // enough for a payload of full size as base64
	ReadBuffer = 256 << 10
	maxSkipped = 128 << 20 // how much of an overlong line is skipped in search of the next line
)

const byteOrderMark = "\xef\xbb\xbf"

// Lines reads a text file line by line in bounded memory.
type Lines struct {
	r     *bufio.Reader
	begun bool
	n     int   // number of the last line
	bytes int64 // read so far
	long  []byte

	stopAtLong bool // ErrLongLine is the end of the input, so the rest of that line is not read
}

// NewLines reads from r. If r is a bufio.Reader of at least ReadBuffer bytes, no second buffer is added.
func NewLines(r io.Reader) *Lines { return &Lines{r: bufio.NewReaderSize(r, ReadBuffer)} }

// Number is the number of the last line.
func (l *Lines) Number() int { return l.n }

// ErrLongLine is the error of a line over MaxLine.
var ErrLongLine = fmt.Errorf("longer than %d bytes; a payload may have %d", MaxLine, queue.DefaultMaxPayload)

// ErrEndlessLine ends an input in which a line or an element is too long even to be skipped.
var ErrEndlessLine = fmt.Errorf("has no end within %d MiB; a line or an element may have %d bytes", maxSkipped>>20, MaxLine)

// checkEnd returns ErrEndlessLine if more than maxSkipped bytes were read after the offset since.
func (l *Lines) checkEnd(since int64, line int) error {
	if l.bytes-since > maxSkipped {
		return fmt.Errorf("line %d %w", line, ErrEndlessLine)
	}
	return nil
}

// Interrupted reports whether a read failed because its connection stalled or broke.
func Interrupted(err error) bool {
	_, network := errors.AsType[net.Error](err)
	return network || errors.Is(err, io.ErrUnexpectedEOF)
}

// begin detects UTF-16 by its byte order mark, and then converts the input with package plaintext. Other text is
// read directly, because the small buffer of plaintext would lead to small chunks of jobs.
func (l *Lines) begin() {
	if l.begun {
		return
	}
	l.begun = true
	if mark, _ := l.r.Peek(2); string(mark) == "\xff\xfe" || string(mark) == "\xfe\xff" {
		l.r = bufio.NewReaderSize(plaintext.NewReader(l.r), ReadBuffer)
	}
}

// Next returns the next line without its line ending. The bytes are valid until the next call. After ErrLongLine,
// the next call continues with the following line.
func (l *Lines) Next() ([]byte, error) {
	l.begin()
	l.long = l.long[:0]
	l.n++
	tooLong, since := false, l.bytes
	for {
		if err := l.checkEnd(since, l.n); err != nil {
			return nil, err
		}
		part, err := l.r.ReadSlice('\n')
		l.bytes += int64(len(part))
		if errors.Is(err, bufio.ErrBufferFull) || len(l.long) > 0 || tooLong {
			if tooLong = tooLong || len(l.long)+len(part) > MaxLine; tooLong {
				l.long = l.long[:0]
			} else {
				l.long = append(slices.Grow(l.long, MaxLine-len(l.long)), part...)
				part = l.long
			}
			if errors.Is(err, bufio.ErrBufferFull) && !(tooLong && l.stopAtLong) {
				continue
			}
		}
		switch {
		case tooLong:
			return nil, ErrLongLine
		case err == nil || err == io.EOF && len(part) > 0:
			part = bytes.TrimPrefix(part, []byte(byteOrderMark)) // also in the middle of concatenated files
			return bytes.TrimRight(part, "\r\n"), nil
		}
		return nil, err
	}
}

// Ready reports whether a whole line can be read without waiting.
func (l *Lines) Ready() bool {
	b, _ := l.r.Peek(l.r.Buffered())
	return bytes.IndexByte(b, '\n') >= 0
}

// Jobs reads the JSON text of one job after the other, in bounded memory. It accepts one object on each line, the
// elements of an array, and objects that span several lines, as jq writes them. Outside an array, an object may
// span lines only if its first line is just "{". Otherwise one incomplete line would swallow the lines after it.
type Jobs struct {
	*Lines
	scope  Scope
	array  bool // inside a JSON array
	place  Place
	start  int64 // the offset at which the current line begins
	since  int64 // the offset at which the search for the current text began
	column int64 // where the text begins in its first line, from 0
}

// newWholeInput is NewJobs for an input that fails as a whole at its first bad line.
func newWholeInput(r io.Reader) *Jobs {
	t := NewJobs(r)
	t.stopAtLong = true
	return t
}

var errOpenArray = errors.New("the JSON array is incomplete")

// next returns the text of the next job, which is valid until the next call. Reading can continue after ErrLongLine
// and errOpenArray.
func (t *Jobs) next() ([]byte, error) {
	t.begin()
	t.since = t.bytes
	c, err := t.skip()
	for err == nil && (c == '[' && !t.array || c == ']' && t.array) {
		_, _ = t.r.Discard(1) // skip has seen it
		t.bytes++
		t.array, t.place.Element = c == '[', 0
		c, err = t.skip()
	}
	if err != nil && !t.array {
		return nil, err
	}
	t.place.N++
	t.place.Line, t.column = t.n+1, t.bytes-t.start
	switch {
	case err == io.EOF:
		t.array = false
		t.place.Element++
		return nil, errOpenArray
	case err != nil:
		return nil, err
	case t.array:
		t.place.Element++
		return t.value("")
	}
	t.place.Element = 0
	line, err := t.Lines.Next()
	t.start = t.bytes
	if string(line) == "{" {
		return t.value("{\n")
	}
	return line, err
}

// skip passes over white space, byte order marks and the commas of an array. It returns the next byte without
// consuming it.
func (t *Jobs) skip() (byte, error) {
	for {
		if err := t.checkEnd(t.since, t.n+1); err != nil {
			return 0, err
		}
		c, err := t.r.ReadByte()
		if err != nil {
			return 0, err
		}
		switch {
		case c == '\n':
			t.n++
			t.start = t.bytes + 1
		case c == ' ', c == '\t', c == '\r', c == ',' && t.array:
		case c == byteOrderMark[0] && t.marked():
			_, _ = t.r.Discard(2)
			t.bytes += 2
		default:
			return c, t.r.UnreadByte()
		}
		t.bytes++
	}
}

func (t *Jobs) marked() bool {
	rest, _ := t.r.Peek(2)
	return string(rest) == byteOrderMark[1:]
}

// value reads a JSON value up to its closing bracket or, if it has none, up to the next comma or line end. begun is
// the part of the value that was already read.
func (t *Jobs) value(begun string) ([]byte, error) {
	t.long = append(t.long[:0], begun...)
	depth, quoted, escaped, tooLong := len(begun)/2, false, false, false
	text := func() ([]byte, error) {
		if tooLong {
			return nil, ErrLongLine
		}
		return t.long, nil
	}
	for !tooLong || !t.stopAtLong {
		if err := t.checkEnd(t.since, t.place.Line); err != nil {
			return nil, err
		}
		c, err := t.r.ReadByte()
		if err == io.EOF {
			t.array = false // the text is incomplete, which is reported once
			return text()
		}
		if err != nil {
			return nil, err
		}
		if depth == 0 && !quoted && (c == ',' || c == ']' || c == '\n') {
			_ = t.r.UnreadByte() // it follows a ReadByte
			return text()
		}
		if t.bytes++; c == '\n' {
			t.n++
			t.start = t.bytes
		}
		if tooLong = tooLong || len(t.long) == MaxLine; !tooLong {
			t.long = append(t.long, c)
		}
		switch {
		case c == '\n': // a JSON string cannot contain a line break
			quoted, escaped = false, false
		case escaped:
			escaped = false
		case quoted:
			quoted, escaped = c != '"', c == '\\'
		case c == '"':
			quoted = true
		case c == '{', c == '[':
			depth++
		case c == '}', c == ']':
			if depth--; depth > 0 {
				break
			}
			// a "]" that closes an object ends the array; the object's "}" is missing
			t.array = t.array && (c == '}' || t.long[0] == '[')
			return text()
		}
	}
	return text()
}

// ready reports whether the next text can probably be read without waiting.
func (t *Jobs) ready() bool {
	b, _ := t.r.Peek(t.r.Buffered())
	if t.array {
		return bytes.IndexByte(b, '}') >= 0
	}
	return bytes.IndexByte(bytes.TrimLeft(b, " \t\r\n"), '\n') >= 0
}

// locate takes an error at a byte of the last text, and rewrites its position as a line and byte of the whole
// input.
func (t *Jobs) locate(text []byte, err error) error {
	b, ok := errors.AsType[*byteError](err)
	if !ok {
		return err
	}
	before := text[:min(b.offset, len(text))]
	if newlines := bytes.Count(before, []byte("\n")); newlines > 0 {
		b.place = fmt.Sprintf("line %d, byte %d", t.place.Line+newlines, b.offset-bytes.LastIndexByte(before, '\n'))
	} else {
		b.place = fmt.Sprintf("byte %d", t.column+int64(b.offset)+1)
	}
	return err
}
