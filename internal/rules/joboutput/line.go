package joboutput

import (
	"strings"
	"unicode"
)

// line is one line of a terminal. A progress bar prints "10%", a carriage return and "20%": the carriage
// return moves the cursor to the start of the line, so that "20%" replaces "10%". Each character takes
// one column. Control sequences that erase the line or move the cursor within the line have their
// effect, and all other sequences, such as colors, are dropped. The zero value is an empty line.
type line struct {
	cells  []rune
	cursor int

	in       sequence
	argument int // the number in the control sequence that has begun

	hasReturned   bool // the cursor has moved to the left, so the text will probably change
	isOverwritten bool
	isErased      bool // a sequence has erased all that stood to the right of the cursor
}

// maxColumns bounds the memory of a line that never ends. The caller of put begins a new line there.
const maxColumns = 1 << 18

// sequence says which kind of control sequence (ECMA-48) has begun.
type sequence int

const (
	plain sequence = iota
	escape
	control // ESC [, up to a letter or the like
	command // ESC ] and others with a text, such as the title of a window
)

const esc, bell, backspace = '\x1b', '\a', '\b'

// put applies one character, which is not a newline.
func (l *line) put(r rune) {
	switch {
	case r == '\r':
		l.moveTo(0)
		l.in = plain
	case r == esc || l.in != plain:
		l.continueSequence(r)
	case r == backspace:
		l.moveTo(l.cursor - 1)
	case !isVisible(r):
	case l.cursor < len(l.cells):
		l.cells[l.cursor] = r
		l.cursor++
		l.isOverwritten = true
	default:
		l.cells = append(l.cells, r)
		l.cursor++
	}
}

func isVisible(r rune) bool {
	isPrintableASCII := ' ' <= r && r <= '~'
	return isPrintableASCII || r == '\t' || !unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
}

// moveTo keeps the cursor within the text, so that a short sequence cannot produce many spaces.
func (l *line) moveTo(column int) {
	l.cursor = min(max(column, 0), len(l.cells))
	l.hasReturned = true
}

func (l *line) continueSequence(r rune) {
	switch {
	case l.in != control:
		l.argument = 0
	case '0' <= r && r <= '9':
		l.argument = min(10*l.argument+int(r-'0'), maxColumns)
	case r == 'K':
		l.erase()
	case r == 'G': // to a column, counted from 1
		l.moveTo(l.argument - 1)
	case r == 'D': // to the left
		l.moveTo(l.cursor - max(l.argument, 1))
	}
	l.in = l.in.after(r)
}

// erase applies ESC [ n K.
func (l *line) erase() {
	const toTheRight, toTheLeft, whole = 0, 1, 2
	switch l.argument {
	case toTheRight:
		l.cells, l.isErased = l.cells[:l.cursor], true
	case toTheLeft:
		l.cells = l.cells[:copy(l.cells, l.cells[min(l.cursor+1, len(l.cells)):])]
		l.moveTo(0)
	case whole:
		l.cells, l.isErased = l.cells[:0], true
		l.moveTo(0)
	}
}

func (s sequence) after(r rune) sequence {
	switch {
	case r == esc:
		return escape
	case s == escape && r == '[':
		return control
	case s == escape && strings.ContainsRune("]PX^_", r):
		return command
	case s == escape && ' ' <= r && r <= '/', s == control && ' ' <= r && r <= '?', s == command && r != bell:
		return s
	}
	return plain
}

// text returns what the line shows. Programs blank the rest of an older text with spaces, so a line
// that was overwritten loses the spaces at its end.
func (l *line) text() string {
	if l.isOverwritten {
		return strings.TrimRight(string(l.cells), " ")
	}
	return string(l.cells)
}

// clear empties the line and keeps its memory.
func (l *line) clear() { *l = line{cells: l.cells[:0]} }
