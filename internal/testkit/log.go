package testkit

import (
	"io"
	"os"
	"strings"
	"sync"
	"testing"
)

// logTail is how many lines of a log a failed test prints.
const logTail = 40

// Log returns a writer for the log of a node, and calls ShowLog for it.
func Log(t testing.TB, node string) io.Writer {
	b := new(logBuffer)
	ShowLog(t, node, b.String)
	return b
}

// ShowLog prints the end of a node's log after the test, if that has failed. With
// KELPIE_TEST_LOG=1 it prints all of it, also after a test that has passed.
func ShowLog(t testing.TB, node string, log func() string) {
	t.Cleanup(func() {
		if os.Getenv("KELPIE_TEST_LOG") != "" {
			t.Logf("log of %s:\n%s", node, log())
		} else if t.Failed() {
			lines := strings.SplitAfter(log(), "\n")
			t.Logf("log of %s:\n%s", node, strings.Join(lines[max(len(lines)-logTail, 0):], ""))
		}
	})
}

type logBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.text)
}
