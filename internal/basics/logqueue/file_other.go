//go:build !unix

package logqueue

import (
	"io"
	"os"
)

// fileWriter returns the writer through which a log queue writes its lines to f. On systems other than Unix, that
// is the file itself. The Unix version in file_unix.go makes the system call directly, so that a closed pipe does
// not end the program, and a write to a full pipe does not fail.
func fileWriter(f *os.File) io.Writer { return f }
