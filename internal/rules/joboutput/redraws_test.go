package joboutput

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func shown(text string) string {
	var d Display
	return d.Part(0, text) + d.End()
}

func TestDroppedRedrawsChangeNothingOnATerminal(t *testing.T) {
	words := []string{"\r", "\r", "\r", "\n", "\r\n", "a", "bä", "c€c", "ddddddd", "\x1b[K", "\x1b[2K", "\x1b[31m", "\b", "\t"}
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 1))
		var all, passed strings.Builder
		for range r.IntN(60) {
			all.WriteString(words[r.IntN(len(words))])
		}
		f := RedrawFilter{To: &passed}
		for rest := all.String(); rest != ""; {
			n := min(len(rest), 1+r.IntN(12))
			_, _ = f.Write([]byte(rest[:n]))
			rest = rest[n:]
			if r.IntN(20) == 0 {
				f.Flush()
			}
		}
		f.Flush()
		if got, want := shown(passed.String()), shown(all.String()); got != want {
			t.Fatalf("seed %d: %q became %q, which shows as %q and not as %q", seed, all.String(), passed.String(), got, want)
		}
	}
}

func TestTextWithoutRedrawsPassesUnchanged(t *testing.T) {
	for name, text := range map[string]string{
		"lines of Windows":                    strings.Repeat("a line\r\n\r\n", 20_000),
		"a long line after a carriage return": strings.Repeat("x", HeadSize) + "\r" + strings.Repeat("y", 10*maxHeld),
		"redraws within the first bytes":      strings.Repeat("\r10%", HeadSize/4),
	} {
		var passed strings.Builder
		w := NewProgramWriter(&passed)
		for rest := text; rest != ""; rest = rest[min(len(rest), 777):] {
			_, _ = w.Write([]byte(rest[:min(len(rest), 777)]))
			if len(w.filter.held) > maxHeld {
				t.Fatalf("%s: %d bytes are held back", name, len(w.filter.held))
			}
		}
		w.Flush()
		if passed.String() != text {
			t.Errorf("%s: %d bytes became %d", name, len(text), passed.Len())
		}
	}
}

// lockedText is written by the timer of a ProgramWriter, and read by a test.
type lockedText struct {
	mu   sync.Mutex
	text []byte
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	return len(p), nil
}

func (l *lockedText) afterHead() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text[HeadSize:])
}

func TestASlowBarMovesAndStillAddsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var passed lockedText
		w := NewProgramWriter(&passed)
		fmt.Fprint(w, strings.Repeat("x", HeadSize), "\n\rwaiting for a lock")
		time.Sleep(2 * time.Second)
		if got := passed.afterHead(); got != "\n\rwaiting for a lock" {
			t.Errorf("of a program that hangs, a follower has %q", got)
		}
		const redraws = 7 * 24 * 360
		for n := range redraws {
			fmt.Fprintf(w, "\r%20d", n)
			time.Sleep(10 * time.Second)
		}
		w.Flush()
		got := passed.afterHead()
		if n := strings.Count(got, "\r"); n < 100 || n > 230 || !strings.HasSuffix(got, fmt.Sprint(redraws-1)) {
			t.Errorf("a week left %d redraws, and ends with %q", n, got[len(got)-20:])
		}
	})
}
