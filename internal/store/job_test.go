package store

import (
	"bytes"
	"errors"
	"math"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// Cases C039, C040.
func TestBackoff(t *testing.T) {
	t.Parallel()
	spent := []int{-1, 0, 1, 2, 3, 35, 37, 40, 62, 63, 64, 65, 100, 1000, 1 << 31, math.MaxInt}
	for _, b := range []Backoff{{}, {Quadratic, time.Millisecond, time.Hour}, {Exponential, time.Second, time.Hour}, {Exponential, 24 * time.Hour, 0}, {Constant, 3 * time.Second, 0}} {
		last := time.Duration(0)
		for _, n := range spent {
			d, f := b.Delay(n), b.filled()
			if d < f.Base || d > f.Max || d < last {
				t.Errorf("%+v after %d attempts: %v after %v", b, n, d, last)
			}
			for range 20 {
				if j := b.jittered(n); j < d || j > d+d/10 && j > f.Max || j > f.Max {
					t.Errorf("%+v after %d attempts: %v with jitter, want %v to +10 %%", b, n, j, d)
				}
			}
			last = d
		}
		if got, err := parseBackoff(b.String()); err != nil || got.filled() != b.filled() {
			t.Errorf("%+v came back as %+v, %v", b, got, err)
		}
	}
	for i, want := range []time.Duration{1, 4, 9, 16, 25} {
		if got := (Backoff{}).Delay(i + 1); got != want*time.Second {
			t.Errorf("default after %d attempts: %v", i+1, got)
		}
	}
	for _, b := range []Backoff{{Base: time.Microsecond}, {Base: 25 * time.Hour}, {Max: time.Millisecond}, {Growth: "x"}, {Base: -1}} {
		if err := CheckBackoff(b); !errors.Is(err, ErrBadInput) {
			t.Errorf("%+v: %v", b, err)
		}
	}
}

func TestAKindWithColonsIsReadButNotAccepted(t *testing.T) {
	if h, _, err := ParseBody([]byte("1 email:welcome 3 5 1\n")); err != nil || h.Kind != "email:welcome" {
		t.Errorf("read %+v, %v", h, err)
	}
	for name, end := range map[string]string{
		"email:welcome": `nor ..; use "email.welcome"`,
		"a:b:c":         `nor ..; use "a.b.c"`,
		"a: b":          "nor ..",
		":":             "nor ..",
	} {
		if err := CheckName("kind", name); !errors.Is(err, ErrBadInput) || !strings.HasSuffix(err.Error(), end) {
			t.Errorf("%s: %v, want an error that ends with %s", name, err, end)
		}
	}
}

func FuzzBody(f *testing.F) {
	for _, s := range []string{"", "\n", "{", "1 k 3 5 1772366400000\npayload", "1 k 3 5 1 d2 c t90000 r1 be20,60000\n\x00\n\xff",
		"1 k 3 99 1\n", "1 k -1 5 1\n", "2 k 3 5 1\n", "1 k 3 5 1 b\n", "1 k 3 5 1 \n", "1 k 3 5 1 t-5\n", "1 k 3 5 1 xnew\n"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		h, payload, err := ParseBody(body)
		if err != nil {
			if !utf8.ValidString(err.Error()) || len(err.Error()) > 600 {
				t.Errorf("the error is not fit to be shown: %q", err)
			}
			return
		}
		if !bytes.HasSuffix(body, payload) {
			t.Errorf("payload %q is not the end of the body", payload)
		}
		if h.Priority < 0 || h.Priority > 9 || h.MaxAttempts < 1 || h.Timeout < 0 || h.Retention < 0 || h.Enqueued < 0 || CheckName("kind", withDots(h.Kind)) != nil {
			t.Errorf("out of range: %+v", h)
		}
		if d := h.Backoff.jittered(h.MaxAttempts); d < 0 || d > maxBackoff {
			t.Errorf("backoff %+v waits %v", h.Backoff, d)
		}
	})
}

func FuzzTries(f *testing.F) {
	for _, s := range []string{"", "1 0 0 1\n@ 1 n failed \"x\"", "-1 -2 -3 -4", "999999999999999999999 1", "1 1 1 1\n\n\n", "2 2 0 2\n1 1 n stalled \"a\"\n\xff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		parsed := ParseHistory(s)
		for _, n := range []int{parsed.Spent, parsed.Stalls, parsed.NoHandler, parsed.Errors} {
			if n < 0 {
				t.Fatalf("negative: %+v", parsed)
			}
		}
		for _, one := range parsed.Failures() {
			if !utf8.ValidString(one.Error) && len(one.Error) > 0 {
				t.Errorf("error %q", one.Error)
			}
		}
		again := ParseHistory(parsed.failed("n", ReasonFailed, s))
		if len(again.lines) > MaxErrors || again.lines[0] == "" || again.Errors != parsed.Errors+1 {
			t.Errorf("one more: %+v", again)
		}
		if got := again.Failures()[0].Error; got != clean(s) {
			t.Errorf("error %q came back as %q", clean(s), got)
		}
		c := newClaim(&Store{}, q, "n-1", "j", 1, []byte("1 k 3 5 1\n"), s)
		if d := c.Unserved().Delay; d < time.Second || d > time.Minute {
			t.Errorf("unserved for %v", d)
		}
	})
}

func FuzzLogEntry(f *testing.F) {
	for _, s := range []string{"", "exchange 1 n-1 1", "exchange 1 n-1 1\nsettle a dead 1 n-1 D 1 - - 5", "promote 1 - 5\npromote a 9\n\n",
		"trim 1 - 99999999999999999999", "x -1 - -1\nstore - - - -"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		e, err := parseEntry(raw)
		if err != nil {
			if len(err.Error()) > 4000 {
				t.Errorf("the error has no bound: %d bytes", len(err.Error()))
			}
			return
		}
		if e.Raw != raw || len(e.Moves) != strings.Count(raw, "\n") || e.Turn != 0 && e.Epoch != 0 {
			t.Errorf("%q is read as %+v", raw, e)
		}
	})
}

func FuzzClean(f *testing.F) {
	f.Add("")
	f.Add(strings.Repeat("é", MaxErrorText))
	f.Add(strings.Repeat("\xff", MaxErrorText+1))
	f.Add("a" + strings.Repeat("\U0001F415", MaxErrorText/4))
	f.Fuzz(func(t *testing.T, s string) {
		got := clean(s)
		if !utf8.ValidString(got) || len(got) > MaxErrorText {
			t.Errorf("%d bytes, valid %v", len(got), utf8.ValidString(got))
		}
		if utf8.ValidString(s) && len(s) <= MaxErrorText && got != s {
			t.Errorf("changed %q to %q", s, got)
		}
		if clean(got) != got {
			t.Error("not stable")
		}
	})
}

func FuzzServer(f *testing.F) {
	for s := range serverSamples {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, info string) {
		s := ServerOf(parseInfo(info))
		_, _, _ = s.String(), s.Warnings(), s.TooOld()
		if s.Engine == "" || s.Embedded() != (s.Version == "") {
			t.Errorf("server %+v", s)
		}
	})
}
