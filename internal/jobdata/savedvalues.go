package jobdata

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// A handler saves values so that a later attempt can resume where it has stopped. A signal is a value that another
// program sends to the job, and a wait records until when the job waits for a signal. This file parses the text in
// which Redis stores all three. jobrun/resume.go contains the calls that handlers use.
//
// The hash "saved" of a queue has one entry for each such job, by id. The first line of an entry is
//
//	<fence of the last save> <ms of the last write> <+ if that attempt has saved a new value, else ->
//
// A fence is the unique number of an attempt. Each name then has one of these lines:
//
//	<name> =<fence>.<number>[+] <JSON>   a value; + if it differs from the previous value of this name
//	<name> ?<deadline ms>                an unfinished wait; the line ends with a space
//	<name> ! <JSON>                      a signal, or null if the wait has timed out
//
// For example, "cursor =1700000000000000.3+ 5000" says that the third save of that attempt changed "cursor" to
// 5000.
//
// An entry is valid only while the header of its job has the option v. So any code that writes a new header
// also discards the values, in every release. The exception is the job of a retried flow, which gets a new
// header and keeps its values.
//
// Waiting for a signal is not a state of its own. A job waits for a name if the job is delayed until exactly
// the deadline of that name.

// Limits of a job's values and signals. lua/values.lua enforces the same limits.
const (
	MaxNames = 200
	MaxSaved = 64 << 10 // bytes of all values together; the signals have a separate limit of the same size
)

// Kelpie saves these values itself. They do not count against the limits.
const (
	UnstoredName = "kelpie.unstored" // lists the calls of Once whose results were lost: see jobrun/onceunstored.go
	waitedName   = "kelpie.waited"   // a pull worker saves a new value here only to restart the job's timeout
)

// IsKelpiesName reports whether name belongs to a value that Kelpie saves itself.
func IsKelpiesName(name string) bool { return name == UnstoredName || name == waitedName }

// Saved contains the values, signals and unfinished waits of a job, by name. Each map may be nil.
type Saved struct {
	Values  map[string]json.RawMessage // the values that the handler has saved
	Signals map[string]json.RawMessage // the signals that the job has received; null if the wait has timed out
	Waits   map[string]time.Time       // the deadline of each wait that has not ended

	last LastSave
}

// LastSave describes the last write to a job's saved values.
type LastSave struct {
	At            time.Time
	IsNew         bool  // the last save stored a new value
	AdvancedFence int64 // the fence of the last attempt that saved, or 0 if that attempt saved no new value
}

// LastSaveOf returns the last write to s. It is not a method, because users see the methods of Saved.
func LastSaveOf(s Saved) LastSave { return s.last }

// All returns the values and the signals in one map, which is never nil.
func (s Saved) All() map[string]json.RawMessage {
	all := map[string]json.RawMessage{}
	maps.Copy(all, s.Values)
	maps.Copy(all, s.Signals)
	return all
}

// CountNames returns how many names count against MaxNames. Kelpie's own values do not count.
func CountNames(s Saved) int {
	n := len(s.Signals) + len(s.Waits)
	for name := range s.Values {
		if !IsKelpiesName(name) {
			n++
		}
	}
	return n
}

// ResumedAt returns when a job that is not running last yielded (see jobrun.ErrMove), or began or ended a wait.
// Callers count from this time how long the job has been waiting, so that a long job that makes progress does
// not look stuck.
//
// The result is the time of the last write to s, or the deadline of a wait if that is later and has passed by
// now. It is zero if the job has saved nothing.
func ResumedAt(s Saved, now time.Time) time.Time {
	at := s.last.At
	for _, deadline := range s.Waits {
		if deadline.After(at) && !deadline.After(now) {
			at = deadline
		}
	}
	return at
}

// OnlyRepeats reports whether s shows no progress: the job has never waited for a signal, and the last
// attempt that saved anything only repeated values that were already stored.
func OnlyRepeats(s Saved) bool { return s.last.AdvancedFence == 0 && len(s.Signals)+len(s.Waits) == 0 }

// WaitUntil returns the name of the signal for which a delayed job waits, given the job's due time. It returns
// "" if no wait has this deadline, which means that the job is delayed for another reason.
func WaitUntil(s Saved, due time.Time) string {
	for name, deadline := range s.Waits {
		if deadline.Equal(due) {
			return name
		}
	}
	return ""
}

// ParseSaved parses a job's entry in the hash "saved". It skips lines that it cannot read.
func ParseSaved(text string) (s Saved) {
	head, rest, _ := strings.Cut(text, "\n")
	if f := strings.Fields(head); len(f) == 3 {
		s.last.At = time.UnixMilli(ParseInt(f[1])).UTC()
		if f[2] == "+" {
			s.last.AdvancedFence = ParseInt(f[0])
		}
	}
	for line := range strings.SplitSeq(rest, "\n") {
		switch f := strings.SplitN(line, " ", 3); {
		case len(f) < 3:
		case strings.HasPrefix(f[1], "="):
			PutEntry(&s.Values, f[0], json.RawMessage(f[2]))
			s.last.IsNew = strings.HasSuffix(f[1], "+") // a save puts its line at the end, so the last line wins
		case strings.HasPrefix(f[1], "?"):
			PutEntry(&s.Waits, f[0], time.UnixMilli(ParseInt(f[1][1:])).UTC())
		case f[1] == "!":
			PutEntry(&s.Signals, f[0], json.RawMessage(f[2]))
		}
	}
	return s
}

// PutEntry sets an entry of a map, and first creates the map if it is nil.
func PutEntry[V any](m *map[string]V, name string, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[name] = v
}

// The reasons why a value, a signal or a wait is refused.
var (
	ErrTooManyNames = fmt.Errorf("a job can have %d names of values and signals%w", MaxNames, BadInput)
	ErrAddsJobs     = fmt.Errorf("a step with adds_to cannot save: the jobs that it has added would be lost when it goes on%w", BadInput)
	ErrNameOfBoth   = fmt.Errorf("this name is used for both a value and a signal%w", BadInput)
	ErrValuesSize   = fmt.Errorf("the values of a job are over the limit of %d KiB: store the data elsewhere and save its key%w", MaxSaved>>10, Silent(ErrTooLarge))
	ErrSignalsSize  = fmt.Errorf("the signals of a job are over the limit of %d KiB: store the data elsewhere and send its key%w", MaxSaved>>10, Silent(ErrTooLarge))
)

// EncodeValue returns v as JSON on a single line, because an entry has one line for each name. It returns the
// error tooLarge if the JSON is longer than MaxSaved.
func EncodeValue(v any, tooLarge error) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	if wrapper, ok := errors.AsType[*json.MarshalerError](err); ok {
		err = wrapper.Err
	}
	switch line := bytes.TrimSpace(b.Bytes()); {
	case err != nil:
		return nil, fmt.Errorf("not JSON: %v%w", err, BadInput)
	case !utf8.Valid(line):
		return nil, fmt.Errorf("not JSON: the text is not UTF-8%w", BadInput)
	case len(line) > MaxSaved:
		return nil, tooLarge
	default:
		return line, nil
	}
}

// UnstoredNames returns the names of the calls of Once whose results could not be stored.
func UnstoredNames(s Saved) (names []string) {
	_ = json.Unmarshal(s.Values[UnstoredName], &names) // most jobs have no such value, which gives an error and no names
	return names
}

// IsUnstored reports whether the value of a name is the null that stands for a lost result. A listed name with
// another value is not lost any more, because a handler can rescue the job by saving a value under that name.
func IsUnstored(s Saved, name string) bool {
	return string(s.Values[name]) == "null" && slices.Contains(UnstoredNames(s), name)
}
