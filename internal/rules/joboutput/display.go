package joboutput

import (
	"fmt"
	"strings"
	"unicode"
)

// CutNote is the line that stands for so many missing bytes.
func CutNote(bytes int64) string {
	size, unit := float64(bytes), ""
	for _, larger := range []string{"kB", "MB", "GB"} {
		if size >= 999.95 {
			size, unit = size/1000, larger
		}
	}
	if unit == "" {
		return fmt.Sprintf("[%d B left out]", bytes)
	}
	return fmt.Sprintf("[%.1f %s left out]", size, unit)
}

// Display turns the parts of one output into text for a page or a terminal. It drops control
// sequences, such as colors, also those that are split between parts. A carriage return, as in a
// progress bar, ends the line. The zero value is at the start of an output.
type Display struct {
	in      sequence
	afterCR bool
	midLine bool
}

// sequence says which kind of control sequence (ECMA-48) has begun.
type sequence int

const (
	plain sequence = iota
	escape
	control // ESC [, up to a letter or the like
	command // ESC ] and others with a text, such as the title of a window
)

const esc, bell = '\x1b', '\a'

// Part returns what to show for a text that follows a cut of skipped bytes, or 0.
func (d *Display) Part(skipped int64, text string) string {
	var out strings.Builder
	if skipped > 0 {
		out.WriteString(d.End() + CutNote(skipped) + "\n")
	}
	for _, r := range text {
		switch {
		case r == '\n': // it ends a sequence too, so a broken one hides only its line
			out.WriteByte('\n')
			*d = Display{}
		case r == '\r':
			d.afterCR = d.midLine
		case r == esc || d.in != plain:
			d.in = d.in.after(r)
		case r == '\t' || !unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control):
			if d.afterCR {
				out.WriteByte('\n')
			}
			out.WriteRune(r)
			*d = Display{midLine: true}
		}
	}
	return out.String()
}

// End returns a newline if the last line lacks one, and starts anew.
func (d *Display) End() (text string) {
	if d.midLine {
		text = "\n"
	}
	*d = Display{}
	return text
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
