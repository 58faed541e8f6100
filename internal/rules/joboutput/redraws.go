package joboutput

import (
	"bytes"
	"io"
	"math"
	"slices"
	"sync"
	"time"
	"unicode/utf8"
)

// A progress bar that is redrawn 12,000 times prints 700 kB, of which a terminal shows one line. Wherever
// only the end of an output is kept, those bytes would push the real lines out. This file drops the
// redraws that a later redraw overwrites. What a terminal shows in the end stays the same.

// RedrawFilter passes the text of a program on to a writer, without the redraws that are overwritten.
// It holds back the text from a carriage return up to the end of its line. It is not safe for concurrent use.
type RedrawFilter struct {
	To io.Writer // its errors are ignored

	held    []byte   // the redraws of the current line that still show; each begins with a carriage return
	redraws []redraw // the redraws in held, apart from the last one, which may still grow
	start   int      // where the last redraw begins in held
	measure line
	out     []byte
}

type redraw struct {
	start   int // where it begins in RedrawFilter.held
	columns int // how many columns it writes or erases
}

// maxHeld bounds the memory of a RedrawFilter. A longer text is no progress bar, and is passed on.
const maxHeld = 16 << 10

// Write never fails.
func (f *RedrawFilter) Write(p []byte) (int, error) {
	if len(f.held) == 0 && bytes.IndexByte(p, '\r') < 0 {
		_, _ = f.To.Write(p)
		return len(p), nil
	}
	for rest := p; len(rest) > 0; {
		end := bytes.IndexAny(rest, "\r\n")
		if end < 0 {
			f.add(rest)
			break
		}
		f.add(rest[:end])
		f.dropOverwritten()
		if rest[end] == '\r' {
			f.start = len(f.held)
			f.held = append(f.held, '\r')
		} else {
			f.release()
			f.out = append(f.out, '\n')
		}
		rest = rest[end+1:]
	}
	f.send()
	return len(p), nil
}

// Flush passes on what is held back. Call it at the end of the output.
func (f *RedrawFilter) Flush() {
	f.dropOverwritten()
	f.release()
	f.send()
}

// add takes text that has no carriage return and no newline.
func (f *RedrawFilter) add(text []byte) {
	if len(f.held)+len(text) > maxHeld {
		f.release()
	}
	if len(f.held) == 0 {
		f.out = append(f.out, text...)
	} else {
		f.held = append(f.held, text...)
	}
}

// dropOverwritten is called at the end of a redraw, and drops the earlier redraws that this one covers completely.
// A longer redraw stays, because its end still shows.
func (f *RedrawFilter) dropOverwritten() {
	if len(f.held) == 0 {
		return
	}
	newest := f.held[f.start:]
	f.measure.clear()
	for rest := newest; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		f.measure.put(r)
		rest = rest[size:]
	}
	columns := len(f.measure.cells)
	if f.measure.isErased {
		columns = math.MaxInt
	}
	firstCovered := slices.IndexFunc(f.redraws, func(r redraw) bool { return r.columns <= columns })
	if firstCovered >= 0 { // the redraws get shorter from first to last, so all later ones are covered too
		f.start = f.redraws[firstCovered].start
		f.held = append(f.held[:f.start], newest...)
		f.redraws = f.redraws[:firstCovered]
	}
	f.redraws = append(f.redraws, redraw{f.start, columns})
}

func (f *RedrawFilter) release() {
	f.out = append(f.out, f.held...)
	f.held, f.redraws = f.held[:0], f.redraws[:0]
}

func (f *RedrawFilter) send() {
	if len(f.out) > 0 {
		_, _ = f.To.Write(f.out)
		f.out = f.out[:0]
	}
}

// ProgramWriter takes what a program prints for the output of its job. The first HeadSize bytes pass
// unchanged, and the rest goes through a RedrawFilter. So that a follower still sees a bar move, the
// newest redraw is passed on from time to time. A ProgramWriter is safe for concurrent use.
type ProgramWriter struct {
	mu          sync.Mutex
	filter      RedrawFilter
	passed      int // how many of the first HeadSize bytes have been passed on
	filterStart time.Time
	timer       *time.Timer // runs while the filter holds text back
}

// NewProgramWriter returns a ProgramWriter that writes to w.
func NewProgramWriter(w io.Writer) *ProgramWriter { return &ProgramWriter{filter: RedrawFilter{To: w}} }

// Write never fails.
func (w *ProgramWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	exact := min(len(p), HeadSize-w.passed)
	if exact > 0 {
		_, _ = w.filter.To.Write(p[:exact])
		w.passed += exact
		w.filterStart = time.Now()
	}
	if exact < len(p) {
		_, _ = w.filter.Write(p[exact:])
	}
	if len(w.filter.held) > 0 && w.timer == nil {
		w.timer = time.AfterFunc(redrawPause(time.Since(w.filterStart)), w.Flush)
	}
	return len(p), nil
}

// redrawPause returns how long a redraw is held back when the filter has been at work for some time: 1 s at
// first, 30 s after 10 minutes, and 3 minutes after an hour. The pause grows, so that even a bar that runs
// for a week adds only about 230 redraws to the output.
func redrawPause(age time.Duration) time.Duration { return max(time.Second, age/20) }

// Flush passes on the redraw that is held back. Call it when the program has ended.
func (w *ProgramWriter) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
	w.filter.Flush()
}
