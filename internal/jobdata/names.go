package jobdata

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// The names of queues, kinds and nodes, and the ids of jobs, become parts of Redis keys and of lines whose fields
// are separated by spaces. A name with a space or a brace would break these formats, so each name is checked before
// it is used. This file also takes apart the names that Kelpie composes itself: the id of a session, and the token
// of an attempt.

// DefaultQueue is the queue of a job that does not name a queue.
const DefaultQueue = "default"

// SharedName takes the place of a queue's name in the Redis keys that all queues share. So no queue may have this
// name.
const SharedName = "cluster"

// CheckName returns an ErrBadInput unless name is valid for a queue, a kind, a node or a prefix. The argument
// "what" says in the error which of these it is.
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

// withDots replaces colons with dots. Other job queues use names such as "mail:send", for which CheckName suggests
// "mail.send".
func withDots(name string) string { return strings.ReplaceAll(name, ":", ".") }

// consists reports whether s has 1 to 100 bytes, and the given function accepts each of them. It runs for every
// claim, so it avoids a regular expression, which would be slower.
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

// JobRef identifies a job by its queue and its id.
type JobRef struct{ Queue, ID string }

// NodeName returns the node's name in a session id, "<name>-<boot suffix>".
func NodeName(session string) string {
	if i := strings.LastIndexByte(session, '-'); i > 0 {
		return session[:i]
	}
	return session
}

// SplitToken splits the token of an attempt, "<fence> <session>". It returns two empty strings if token contains no
// space.
func SplitToken(token string) (fence, session string) {
	if fence, session, ok := strings.Cut(token, " "); ok {
		return fence, session
	}
	return "", ""
}

// AnyKind stands for all kinds in a list of kinds. It is not a valid name, so no real kind can be mistaken for it.
const AnyKind = "*"
