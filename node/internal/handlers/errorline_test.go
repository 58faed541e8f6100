package handlers

import (
	"errors"
	"strings"
	"testing"
)

func TestTheLogNamesTheExceptionOfAStackTrace(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ text, want string }{
		"one line":             {"no route to host", "no route to host"},
		"the first of many":    {"no luck\nat all", "no luck"},
		"the end of a program": {"exit 3: starting\nquota exceeded", "exit 3: quota exceeded"},
		"a trace of Python":    {"exit 1: Traceback (most recent call last):\n  File \"x.py\", line 3\nValueError: no address", "exit 1: Traceback (most recent call last): ValueError: no address"},
		"a long line":          {strings.Repeat("ü", maxErrorLine), strings.Repeat("ü", maxErrorLine/2)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := ErrorLine(errors.New(tt.text)); got != tt.want {
				t.Errorf("%q, want %q", got, tt.want)
			}
		})
	}
}
