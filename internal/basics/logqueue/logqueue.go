// Package logqueue writes a log in such a way that a reader who has stopped cannot stop the program.
//
// While the log is read, Write returns only after its line was written, so a crash loses no line.
// A blocked write cannot be interrupted, so another goroutine does each write that could block. Once a
// line has waited for 100 ms, the log counts as blocked: Write then only adds its line to a buffer,
// or drops it if the buffer is full. When the reader is back, it gets the buffered lines in their
// order, and a notice with the number of the dropped ones. After that, Write waits again.
//
// The workers for Python and TypeScript follow the same rules, which docs/operate/logs.md describes.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	patience   = 100 * time.Millisecond // how long Write waits for its line
	exitWait   = 2 * time.Second        // how long Flush waits for all lines
	bufferSize = 1 << 20                // in bytes

	// atomicSize is the largest write to a pipe that Linux never mixes with the writes of other
	// processes. Waiting lines are joined up to this size, so that the log catches up with a busy program.
	atomicSize = 4096
)

// Notice formats the line that reports dropped lines, with its newline. It must not write to the log.
type Notice func(dropped int) []byte

// Message is the text for a Notice, which adds the number as the field "dropped".
const Message = "lines of the log were dropped, because it could not be written"

// Writer is the queue of one log. It is safe for concurrent use, and has a goroutine only while lines wait.
type Writer struct {
	to     io.Writer
	notice Notice

	// writeNow writes as much as fits without blocking, and may be nil. It saves a healthy log the
	// switch to the goroutine, which costs far more than the write. It is called under mu.
	writeNow func(text []byte) (written int)

	mu         sync.Mutex
	waiting    []entry       // the unwritten lines in order; the first ones stay here while they are being written
	size       int           // the total bytes of those lines
	dropped    int           // lines that no notice counts yet
	isBlocked  bool          // a line has waited too long, and the queue has not been empty since
	hasGivenUp bool          // a Flush has waited in vain, and nothing has been written since
	idle       chan struct{} // closed when the goroutine that writes ends; nil if there is none
}

type entry struct {
	text  []byte
	lines int           // how many lines are lost if the write fails: 1, or all that a notice counts
	done  chan struct{} // closed after the write
}

// Write takes one line. It waits at most 100 ms, and never fails: a line that cannot be written,
// as on a full disk or a closed pipe, counts as dropped.
func (w *Writer) Write(line []byte) (int, error) {
	done := w.offer(line)
	if done == nil || closesWithin(done, patience) {
		return len(line), nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isBlocked = len(w.waiting) > 0
	return len(line), nil
}

// offer writes, queues or drops a line. It returns nil if the caller must not wait for the line.
func (w *Writer) offer(line []byte) (done <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writeNow != nil && w.idle == nil && w.dropped == 0 {
		line = line[w.writeNow(line):]
	}
	switch {
	case len(line) == 0:
	case !w.isBlocked:
		return w.addLine(line)
	case w.size < bufferSize:
		w.addLine(line)
	default:
		w.dropped++
	}
	return nil
}

// Flush waits up to 2 s until all lines are written. Call it before the program exits. lastWords, if
// there are any, are written last, and are kept even if the buffer is full.
//
// If an earlier Flush has waited in vain and the log has not moved since, Flush returns at once. So a
// program that stops several nodes in turn waits only once.
func (w *Writer) Flush(lastWords []byte) {
	w.mu.Lock()
	if len(lastWords) > 0 {
		w.addLine(lastWords)
	}
	idle, hasGivenUp := w.idle, w.hasGivenUp
	w.mu.Unlock()
	if idle == nil || hasGivenUp || closesWithin(idle, exitWait) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasGivenUp = w.idle != nil
}

func closesWithin(c <-chan struct{}, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}

// addLine queues a line, behind a notice if lines were dropped before it. The caller holds w.mu.
func (w *Writer) addLine(line []byte) (done <-chan struct{}) {
	w.addNotice()
	return w.add(bytes.Clone(line), 1)
}

func (w *Writer) addNotice() {
	if w.dropped > 0 {
		w.add(w.notice(w.dropped), w.dropped)
		w.dropped = 0
	}
}

func (w *Writer) add(text []byte, lines int) (done <-chan struct{}) {
	e := entry{text, lines, make(chan struct{})}
	w.waiting = append(w.waiting, e)
	w.size += len(text)
	if w.idle == nil {
		w.idle = make(chan struct{})
		go w.writeAll()
	}
	return e.done
}

// writeAll writes until no line waits.
func (w *Writer) writeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.waiting) > 0 {
		text, count := w.nextWrite()
		w.mu.Unlock()
		written, err := w.to.Write(text)
		w.mu.Lock()
		w.remove(count, written)
		if len(w.waiting) == 0 && err == nil { // after an error the notice waits for the next line
			w.addNotice()
		}
	}
	close(w.idle)
	w.idle, w.isBlocked = nil, false
}

// nextWrite joins the first count entries.
func (w *Writer) nextWrite() (text []byte, count int) {
	text = w.waiting[0].text
	for count = 1; count < len(w.waiting) && len(text)+len(w.waiting[count].text) <= atomicSize; count++ {
		text = append(text, w.waiting[count].text...)
	}
	return text, count
}

// remove ends the first count entries. An entry that lies beyond the written bytes counts as dropped.
func (w *Writer) remove(count, written int) {
	for _, e := range w.waiting[:count] {
		w.size -= len(e.text)
		written -= len(e.text)
		if written < 0 {
			w.dropped += e.lines
		}
		close(e.done)
	}
	clear(w.waiting[:count])
	w.waiting = w.waiting[count:]
	w.hasGivenUp = false
}
