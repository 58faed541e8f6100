package logqueue

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func notice(dropped int) []byte { return fmt.Appendf(nil, "dropped %d\n", dropped) }

// reader is the other end of a log.
type reader struct {
	resume chan struct{} // if it is not nil, each write blocks until it is closed
	delay  time.Duration // of each write
	err    error
	got    bytes.Buffer
}

func (r *reader) Write(text []byte) (int, error) {
	if r.resume != nil {
		<-r.resume
	}
	time.Sleep(r.delay)
	if r.err != nil {
		return 0, r.err
	}
	return r.got.Write(text)
}

func wantDuration(t *testing.T, what string, want time.Duration, do func()) {
	t.Helper()
	began := time.Now()
	do()
	if got := time.Since(began); got != want {
		t.Errorf("%s took %v, want %v", what, got, want)
	}
}

// kibLine is a numbered line of 1 KiB.
func kibLine(n int) string { return fmt.Sprintf("%01023d\n", n) }

func TestALineIsWrittenBeforeWorkGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{delay: 99 * time.Millisecond}
		w := &Writer{to: r, notice: notice}
		want := ""
		for _, line := range []string{"short\n", strings.Repeat("x", 2*bufferSize) + "\n", "last\n"} {
			fmt.Fprint(w, line)
			want += line
			if r.got.String() != want {
				t.Fatalf("the log has %d bytes after Write, want %d", r.got.Len(), len(want))
			}
		}
	})
}

func TestABlockedLogIsBufferedThenDroppedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{resume: make(chan struct{})}
		w := &Writer{to: r, notice: notice}
		var want strings.Builder
		wantDuration(t, "writing 1,500 lines", 100*time.Millisecond, func() {
			for n := range 1500 {
				fmt.Fprint(w, kibLine(n))
				if n < 1024 {
					want.WriteString(kibLine(n))
				}
			}
		})
		close(r.resume)
		synctest.Wait()
		want.WriteString("dropped 476\n")
		if r.got.String() != want.String() {
			t.Fatalf("the log has %d bytes and ends with %q", r.got.Len(), r.got.Bytes()[r.got.Len()-20:])
		}
		r.delay = time.Millisecond
		wantDuration(t, "a line after the reader is back", r.delay, func() { fmt.Fprintln(w, "next") })
	})
}

func TestASlowReaderDelaysManyWritersOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{delay: 90 * time.Millisecond}
		w := &Writer{to: r, notice: notice}
		wantDuration(t, "writing", 100*time.Millisecond, func() {
			var writers sync.WaitGroup
			for range 20 {
				writers.Go(func() { fmt.Fprint(w, kibLine(1)) })
			}
			writers.Wait()
			fmt.Fprint(w, kibLine(2))
		})
		w.Flush(nil)
		if got := r.got.Len(); got != 21*1024 {
			t.Errorf("the log has %d bytes, want all 21 lines", got)
		}
	})
}

func TestAnExitWaitsTwoSecondsOnceAndKeepsItsLastWords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{resume: make(chan struct{})}
		w := &Writer{to: r, notice: notice}
		for n := range 1030 {
			fmt.Fprint(w, kibLine(n))
		}
		wantDuration(t, "the first Flush", 2*time.Second, func() { w.Flush([]byte("the cause\n")) })
		wantDuration(t, "the second Flush", 0, func() { w.Flush(nil) })
		close(r.resume)
		synctest.Wait()
		if !strings.HasSuffix(r.got.String(), "1023\ndropped 6\nthe cause\n") {
			t.Errorf("the log ends with %q", r.got.Bytes()[r.got.Len()-40:])
		}
	})
}

func TestLinesThatFailAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{err: errors.New("no space left on device")}
		w := &Writer{to: r, notice: notice}
		for range 3 {
			fmt.Fprintln(w, "lost")
		}
		wantDuration(t, "Flush", 0, func() { w.Flush(nil) })
		r.err = nil
		fmt.Fprintln(w, "kept")
		if got := r.got.String(); got != "dropped 3\nkept\n" {
			t.Errorf("the log has %q", got)
		}
	})
}

// Some lines are longer than the pipe, so that only their first part is written at once.
func TestConcurrentLinesReachAPipeWhole(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	w := ForFile(write, notice)
	go func() {
		var writers sync.WaitGroup
		for _, letter := range "abcd" {
			writers.Go(func() {
				for _, size := range []int{10, 100_000, 5000, 10} {
					fmt.Fprintln(w, strings.Repeat(string(letter), size))
				}
			})
		}
		writers.Wait()
		w.Flush(nil)
		write.Close()
	}()
	text, err := io.ReadAll(read)
	if err != nil || len(text) != 4*105_024 {
		t.Fatalf("read %d bytes, %v", len(text), err)
	}
	for line := range strings.Lines(string(text)) {
		if strings.Trim(line, line[:1]) != "\n" {
			t.Errorf("a line of %q is mixed with another", line[:1])
		}
	}
}

// BenchmarkHealthyLog shows what the queue adds to each line while a pipe is read.
func BenchmarkHealthyLog(b *testing.B) {
	read, write, err := os.Pipe()
	if err != nil {
		b.Fatal(err)
	}
	defer write.Close()
	go func() { _, _ = io.Copy(io.Discard, read) }()
	line := []byte(strings.Repeat("x", 199) + "\n")
	for name, w := range map[string]io.Writer{"direct": write, "queued": ForFile(write, notice)} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				_, _ = w.Write(line)
			}
		})
	}
}
