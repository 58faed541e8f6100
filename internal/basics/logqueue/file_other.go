//go:build !unix

package logqueue

import (
	"io"
	"os"
)

func fileWriter(f *os.File) io.Writer { return f }
