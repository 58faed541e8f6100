package store

import (
	"crypto/sha1"
	"fmt"
)

// EditVersion returns a text that changes when a job is edited, dies, or is retried. edit.lua has the same rule.
func EditVersion(h Header, s State, payload []byte) string {
	sum := sha1.New()
	fmt.Fprint(sum, FormatVersion, " ", h.Kind, " ", h.MaxAttempts, " ", h.Priority, " ", h.Enqueued)
	if s == Dead {
		fmt.Fprint(sum, " dead")
	}
	fmt.Fprint(sum, "\n")
	sum.Write(payload)
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// ErrChanged is the ErrWrongState of an edit whose job has another EditVersion than the caller expects.
var ErrChanged = fmt.Errorf("%w: the job has changed meanwhile", ErrWrongState)
