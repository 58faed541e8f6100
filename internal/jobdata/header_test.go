package jobdata

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode/utf8"
)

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
		if d := JitteredDelay(h.Backoff, h.MaxAttempts); d < 0 || d > MaxBackoff {
			t.Errorf("backoff %+v waits %v", h.Backoff, d)
		}
	})
}

// The copy has not ended, and has no output that somebody follows.
func TestACopyIsNotKeptForTheFollowersOfItsOriginal(t *testing.T) {
	t.Parallel()
	if got := CopyOf("1 mail 3 5 1000 r30000 O").Options; got != " r30000" {
		t.Errorf("the copy has the options %q", got)
	}
}
