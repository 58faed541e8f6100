package logqueue

import (
	"os"
	"sync"
)

// Several nodes and relays in one process can log to the same file, usually stderr. They must share one queue, so
// that their lines stay in order, and so that one Flush before the exit covers them all.

var queues sync.Map // *os.File -> *Writer

// ForFile returns the one queue that this process has for a file such as os.Stderr. The first call
// for a file creates the queue, and decides the format of its notices.
func ForFile(f *os.File, notice Notice) *Writer {
	w, _ := queues.LoadOrStore(f, &Writer{to: fileWriter(f), writeNow: noWaitWriter(f), notice: notice})
	return w.(*Writer)
}

// Existing returns the queue that ForFile has created for a file, or nil if no log uses the file.
func Existing(f *os.File) *Writer {
	found, _ := queues.Load(f)
	w, _ := found.(*Writer)
	return w
}
