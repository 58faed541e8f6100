package jobdata

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// DefaultQueue is the queue of a job that does not name a queue.
const DefaultQueue = "default"

// SharedName is the hash tag of the shared keys. No queue may have this name.
const SharedName = "cluster"

// CheckName validates the name of a queue, kind, node or prefix. what labels it in the error.
func CheckName(what, name string) error {
	switch {
	case !consists(name, ofName), name == ".", name == "..":
		hint := ""
		if dotted := withDots(name); dotted != name && CheckName(what, dotted) == nil {
			hint = fmt.Sprintf("; use %q", dotted)
		}
		return fmt.Errorf("%s %q: must be 1 to 100 of A-Z a-z 0-9 . _ - and neither . nor ..%s%w", what, Shorten(name, 120), hint, BadInput)
	case name == SharedName:
		return fmt.Errorf("%s %q: this name is reserved%w", what, name, BadInput)
	}
	return nil
}

// withDots replaces the colons that other job queues have in their names.
func withDots(name string) string { return strings.ReplaceAll(name, ":", ".") }

// consists reports whether s has 1 to 100 bytes that all satisfy of. It runs for every claim,
// so it avoids a regular expression.
func consists(s string, of func(byte) bool) bool {
	for i := range len(s) {
		if !of(s[i]) {
			return false
		}
	}
	return len(s) >= 1 && len(s) <= 100
}

func ofName(b byte) bool {
	return 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' || '0' <= b && b <= '9' || b == '.' || b == '_' || b == '-'
}

func ofID(b byte) bool { return '!' <= b && b <= '~' }

// CheckID validates a job id that a caller chose.
func CheckID(id string) error {
	if !consists(id, ofID) {
		return fmt.Errorf("id %q: must be 1 to 100 printable ASCII characters without space%w", Shorten(id, 120), BadInput)
	}
	return nil
}

// Shorten cuts s after n bytes and appends "...", if s is longer than that.
func Shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) { // never cut a character in half
		n--
	}
	return s[:n] + "..."
}

// JobRef names a job.
type JobRef struct{ Queue, ID string }

// NodeName returns the node's name in a session id, "<name>-<boot suffix>".
func NodeName(session string) string {
	if i := strings.LastIndexByte(session, '-'); i > 0 {
		return session[:i]
	}
	return session
}

// SplitToken splits "<fence> <session>". It returns empty texts for anything else.
func SplitToken(token string) (fence, session string) {
	if fence, session, ok := strings.Cut(token, " "); ok {
		return fence, session
	}
	return "", ""
}

// AnyKind stands for all kinds. It is no valid name.
const AnyKind = "*"
