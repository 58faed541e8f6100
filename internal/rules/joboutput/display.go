package joboutput

import (
	"strings"

	"github.com/dustin/go-humanize"
)

// People read a job's output on a page, in a file or in a terminal. The stored text cannot be shown as it is: it
// may have gaps, and it contains the carriage returns and control sequences with which programs draw progress bars
// and colors. This file turns that text into plain lines, with a note for each gap.

// CutNote returns the line that is shown in place of missing output of this size.
func CutNote(bytes int64) string { return "[" + humanize.IBytes(uint64(bytes)) + " left out]" }

// DeletedNote returns the line that is shown in place of output that the sweeper has deleted.
func DeletedNote(bytes int64) string {
	return "[" + humanize.IBytes(uint64(bytes)) + " of output deleted to make room in Redis]"
}

// Display turns the parts of one output into text for a page, a file or a terminal. A line that a
// program redraws, such as a progress bar, appears once, in its last state. Control sequences, such as
// colors, are dropped, also if they are split between parts. The zero value is at the start of an output.
type Display struct {
	// IsTerminal says that the text goes to a terminal, where Unfinished can redraw a line.
	IsTerminal bool

	line  line
	shown string // what Unfinished has returned of the current line
}

// Part returns the lines that text completes. skipped is the number of bytes that are missing before
// the text, or 0.
func (d *Display) Part(skipped int64, text string) string {
	var out strings.Builder
	if skipped > 0 {
		out.WriteString(d.End() + CutNote(skipped) + "\n")
	}
	for _, r := range text {
		if r == '\n' { // it ends a control sequence too, so a broken sequence hides only its own line
			out.WriteString(d.takeLine() + "\n")
			continue
		}
		if len(d.line.cells) == maxColumns {
			out.WriteString(d.takeLine())
		}
		d.line.put(r)
	}
	return out.String()
}

// Unfinished returns what a follower can print of the line that has not ended yet. Text in a file or a
// pipe cannot be replaced, so there a line that is being redrawn waits for its end.
func (d *Display) Unfinished() string {
	if d.line.hasReturned && !d.IsTerminal {
		return ""
	}
	return d.change()
}

// End returns the rest of the last line with a newline, if that line has any text, and starts anew.
func (d *Display) End() string {
	hasText := d.shown != "" || d.line.text() != ""
	if rest := d.takeLine(); hasText {
		return rest + "\n"
	}
	return ""
}

func (d *Display) takeLine() string {
	rest := d.change()
	d.line.clear()
	d.shown = ""
	return rest
}

// change returns the text that turns what was shown of the line into its current state.
func (d *Display) change() string {
	const eraseRest = "\x1b[K"
	text := d.line.text()
	added, onlyGrew := strings.CutPrefix(text, d.shown)
	d.shown = text
	switch {
	case onlyGrew:
		return added
	case d.IsTerminal:
		return "\r" + text + eraseRest
	}
	return "\n" + text
}

// LastStates replaces each line of text that is redrawn with a carriage return by what a terminal shows of
// that line. All other lines stay exactly as they are, also if they end with "\r\n".
func LastStates(text string) string {
	var out strings.Builder
	var d Display
	for line := range strings.Lines(text) {
		if strings.Contains(strings.TrimSuffix(line, "\r\n"), "\r") {
			line = d.Part(0, line) + d.takeLine()
		}
		out.WriteString(line)
	}
	return out.String()
}
