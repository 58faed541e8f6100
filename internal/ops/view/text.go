package view

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/queue"
)

// Payloads, errors and program output can contain any bytes. Printed as they are, they could break a table, send
// commands to the operator's terminal, or reverse the direction of the text. These functions make such text safe to
// show, by escaping or removing those characters.

// PayloadStart returns the start of the payload of a listed job as one line, with … if there is more.
// It is not escaped for HTML.
func PayloadStart(r queue.Record) string {
	start := r.PayloadStart
	if len(start) >= r.PayloadSize {
		return Visible(start)
	}
	for i := max(len(start)-utf8.UTFMax+1, 0); i < len(start); i++ {
		if !utf8.FullRuneInString(start[i:]) { // the cut has split a character
			start = start[:i]
		}
	}
	return Visible(start) + "…"
}

// Visible replaces control characters, marks that change the direction of the text, and bytes that are not UTF-8
// with escapes such as \n, \x1b and \u202e.
func Visible(text string) string {
	var b strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		if part := text[:size]; r == utf8.RuneError || affectsTerminal(r) {
			b.WriteString(strings.Trim(strconv.QuoteToASCII(part), `"`))
		} else {
			b.WriteString(part)
		}
		text = text[size:]
	}
	return b.String()
}

// EscapeControls replaces the control characters in a JSON text with \u escapes. It ignores characters below 0x20,
// because in valid JSON these occur only as white space between values.
func EscapeControls(b []byte) []byte {
	control := func(r rune) bool { return r > ' ' && affectsTerminal(r) }
	if !bytes.ContainsFunc(b, control) {
		return b
	}
	var out bytes.Buffer
	for _, r := range string(b) {
		if control(r) {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.Bytes()
}

func affectsTerminal(r rune) bool { return IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }

// IsControl reports whether r is a control character, or a separator of lines or paragraphs.
func IsControl(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) }

// Printable removes what could break a line or control the terminal: control characters,
// and marks that change the direction of the text.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Bidi_Control, r):
			return -1
		case IsControl(r), r == unicode.ReplacementChar:
			return ' '
		}
		return r
	}, s)
}

// LastLines returns the last three lines of a run's output that are not empty, each cut to 300 characters. A program
// usually prints the cause of its failure last.
func LastLines(output string) (lines []string) {
	const most, length = 3, 300
	for line := range strings.Lines(output) {
		if line := strings.TrimSpace(line); line != "" {
			lines = append(lines, fmt.Sprintf("%.*s", length, line))
		}
	}
	return lines[max(len(lines)-most, 0):]
}
