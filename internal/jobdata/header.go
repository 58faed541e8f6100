package jobdata

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
)

// This file reads the header of a job, which is the first line of its body in Redis. Take this header:
//
//	1 mail.send 3 5 1700000000000 c t10000 gacme
//
// It begins with five fixed fields: the format, the kind, the attempts, the priority and the time of the enqueue.
// Options follow, and each is a space, a letter and a value. Here the caller has chosen the id (c), an attempt may
// take 10 seconds (t), and the job belongs to the group acme (g). A reader skips letters that it does not know, so
// that a later release can add options.
//
// A schedule and a step of a flow store the header of their future jobs. That header has a newline in place of the
// time, which only the script that stores a job knows.
//
// headerwrite.go writes all these texts. No other Go file knows a letter of the header.

// The letters of the options. The top of lua/header.lua in package store explains each of them.
const (
	optDue            = 'd'
	optPostponed      = 'a'
	optNumber         = 'n'
	optChosenID       = 'c'
	optChosenAttempts = 'A'
	optTimeout        = 't'
	optRetention      = 'r'
	optOwnRetention   = 'l'
	optBackoff        = 'b'
	optAwait          = 'e'
	optExpiry         = 'x'
	optOwnExpiry      = 'y'
	optTypeMark       = 'T'
	optSchedule       = 'j'
	optExpect         = 'E'
	optOrigins        = 'h'
	optDigest         = 'k'
	optGroup          = 'g'
	optOrder          = 'q'
	optTraceparent    = 'p'
	optMeta           = 'm'
	optInput          = 'i'
	optFlow           = 'f'
	optKeyPolicy      = 'o'
	optUniqueKey      = 'u'
	optSuperseded     = 's'
	optSaved          = 'v'
	optMovedTo        = 'w'
	optForFollowers   = 'O'
	optRemoved        = 'z'
)

// The words and letters in the values of options.
const (
	awaitHeaderOnly = "h"    // optAwait: the retention does not keep the payload
	keyWhileWaiting = "w"    // optKeyPolicy: the job gives up its unique key when its first attempt starts
	flowReadsInputs = "i"    // optFlow: see FlowMark
	noOwnRetention  = "0"    // optOwnRetention
	expectAuto      = "auto" // optExpect
	expectOff       = "off"  // optExpect
)

// The letters for the order in a group (optOrder), and for the policy for duplicates (optKeyPolicy).
var (
	orderLetters     = map[Order]string{OrderStrict: "s", OrderSkipDead: "k"}
	duplicateLetters = map[string]string{"": "n", "refuse": "n", "replace": "r", "update": "u"}
)

// FormatVersion is the major version of the data in Redis. Each job header starts with it. The shared key
// named format has it too, alone or as MAJOR.MINOR. docs/reference/data-format.md says what a major and a minor
// version may change.
const FormatVersion = "1"

// Header is the parsed first line of a job's body. All its int64 times are Unix times in ms.
type Header struct {
	Kind           string
	MaxAttempts    int
	Priority       int
	Enqueued       int64 // when the job was enqueued
	Due            int64 // the first due time, or 0 if none was given
	Postponed      int64 // the later time that a reschedule has given to a job that keeps its Due
	Number         int64 // the order among delayed jobs with the same due time
	ChosenID       bool  // the caller has chosen the id, which stays reserved after the end
	ChosenAttempts bool  // the producer has chosen DefaultMaxAttempts, so no definition replaces it
	ChosenTimeout  bool  // the header has a timeout, which may equal the default
	Timeout        time.Duration
	Retention      time.Duration
	Backoff        Backoff
	Expires        time.Duration // how long after its due time the job expires, or 0
	Unique         UniqueKey
	Origins        string         // with ChosenID: the job's earlier queues, separated by commas
	Schedule       string         // the name of the schedule that has started the job
	Expect         time.Duration  // only for a schedule: how soon after a tick a run must have succeeded
	TypeMark       jsonshape.Mark // describes the Go type that has written the payload
	Traceparent    string         // the tracing span of the enqueue
	Digest         string         // a hash of the content of a job with an idempotency key: see Keyed
	Group          string
	Order          Order
	Meta           Meta
	Flow           *FlowMark // nil unless the job belongs to a flow
	IsInput        bool      // another step of that flow reads the job's result
	Saved          bool      // the hash "saved" may have its values; if false, ignore an entry there
	OnlyDefault    bool      // Retention comes from the queue or a repair; the job has set none
	Await          bool      // a caller or a flow waits for the job's end
	HeaderOnly     bool      // the retention does not keep the payload
	ForFollowers   bool      // the job has ended, and is kept for readers of its output: see KeepOutputFor
	Removed        bool      // the job was removed; the header only keeps its id reserved
	MovedTo        string    // with Removed: the job has gone to this queue
}

// DueAt returns when the job first became due, in Unix ms. For a job without a delay, that is the time of the
// enqueue.
func (h Header) DueAt() int64 { return cmp.Or(h.Due, h.Enqueued) }

// PlannedAt is like DueAt, but returns the new time if a reschedule has postponed the job.
func (h Header) PlannedAt() int64 { return cmp.Or(h.Postponed, h.DueAt()) }

// KeepFor returns for how many ms a completed job is kept, and whether only its header is kept. For example, a job
// with a chosen id and no retention keeps its header for 10 minutes, so that its id stays reserved.
// internal/store/lua/prelude.lua applies the same rule to the other final states.
func (h Header) KeepFor() (ms int64, headerOnly bool) {
	if h.ChosenID {
		ms = KeepIDFor.Milliseconds()
	}
	if h.ForFollowers {
		ms = KeepOutputFor.Milliseconds()
	}
	return max(ms, h.Retention.Milliseconds()), h.HeaderOnly || h.ChosenID && h.Retention == 0
}

// HoldsNewerJobs reports whether newer jobs may be waiting for this job, and would start if it were dead. That is
// true for the job of a schedule, and for a job in an ordered group that skips dead jobs.
func (h *Header) HoldsNewerJobs() bool { return h.Schedule != "" || h.Order == OrderSkipDead }

// KeepIDFor is how long an id that a caller chose stays reserved after the job ends.
const KeepIDFor = 10 * time.Minute

// AwaitRetention is how long a job is kept after its end if it is awaited and has no retention.
const AwaitRetention = time.Hour

// The values of a job that sets none. The header of such a job omits the timeout, but always contains the priority
// and the attempts.
const (
	DefaultPriority    = 5
	DefaultTimeout     = 30 * time.Minute
	DefaultMaxAttempts = 3 // a worker's definition of the kind can replace it
)

// The values of Header.Expect that are not durations. Zero means that a schedule does not have the option.
const (
	ExpectAuto time.Duration = -1
	ExpectOff  time.Duration = -2
)

// ParseBody splits a body into its header and its payload. The payload shares the memory of body.
func ParseBody(body []byte) (h Header, payload []byte, err error) {
	line, payload, ok := bytes.Cut(body, []byte{'\n'})
	if !ok {
		return h, nil, fmt.Errorf("body of %d bytes: no header", len(body))
	}
	h, err = ParseHeaderLine(string(line))
	return h, payload, err
}

// ParseHeaderLine parses the first line of a job's body, without the newline.
func ParseHeaderLine(line string) (h Header, err error) {
	version, rest, _ := strings.Cut(line, " ")
	kind, rest, _ := strings.Cut(rest, " ")
	most, rest, _ := strings.Cut(rest, " ")
	priority, rest, ok := strings.Cut(rest, " ")
	if !ok || version != FormatVersion {
		return h, fmt.Errorf("header %q: not of format %s", Shorten(line, 80), FormatVersion)
	}
	enqueued, rest, more := strings.Cut(rest, " ")
	h = Header{Kind: kind, Timeout: DefaultTimeout}
	var e1, e2, e3 error
	h.MaxAttempts, e1 = strconv.Atoi(most)
	h.Priority, e2 = strconv.Atoi(priority)
	h.Enqueued, e3 = strconv.ParseInt(enqueued, 10, 64)
	wrong := h.MaxAttempts < 1 || h.Priority < 0 || h.Priority > 9 || h.Enqueued < 0
	if e1 != nil || e2 != nil || e3 != nil || wrong || CheckName("kind", withDots(h.Kind)) != nil {
		return h, fmt.Errorf("header %q: not understood", Shorten(line, 80))
	}
	for more {
		var o string
		o, rest, more = strings.Cut(rest, " ")
		if err := h.option(o); err != nil {
			return h, fmt.Errorf("header %q: option %q: not understood", Shorten(line, 80), o)
		}
	}
	return h, nil
}

// option sets the field of one option, which is a letter and a value.
func (h *Header) option(o string) (err error) {
	if o == "" {
		return strconv.ErrSyntax
	}
	value := o[1:]
	switch o[0] {
	case optPostponed:
		h.Postponed = ParseInt(value)
	case optChosenAttempts:
		h.ChosenAttempts = true
	case optChosenID:
		h.ChosenID = h.ChosenID || value == ""
	case optDue:
		h.Due, err = strconv.ParseInt(value, 10, 64)
	case optAwait:
		h.Await, h.HeaderOnly = true, value == awaitHeaderOnly
	case optFlow:
		h.setFlow(value)
	case optGroup:
		h.Group = value
	case optOrigins:
		h.Origins = value
	case optOrder:
		h.Order = parseOrder(value)
	case optInput:
		h.IsInput = true
	case optSchedule:
		h.Schedule = value[min(len(value), 1):]
	case optExpect:
		h.Expect = parseExpect(value)
	case optDigest:
		h.Digest = value
	case optOwnRetention:
		h.OnlyDefault = value == noOwnRetention
	case optMeta:
		h.Meta = Meta{value}
	case optNumber:
		h.Number = ParseInt(value)
	case optForFollowers:
		h.ForFollowers = true
	case optTraceparent:
		h.Traceparent = value
	case optTimeout:
		err = h.setTimeout(value)
	case optTypeMark:
		h.TypeMark = jsonshape.Mark(value)
	case optRetention:
		h.Retention, err = parseMillis(value)
	case optBackoff:
		h.Backoff, err = parseBackoff(value)
	case optExpiry:
		h.Expires, err = parseMillis(value)
	case optSaved:
		h.Saved = true
	case optMovedTo:
		h.MovedTo = value
	case optRemoved:
		h.Removed = true
	case optUniqueKey:
		h.Unique, err = parseUniqueKey(value)
	default: // ignore options of later minor versions
	}
	return err
}

// setFlow sets Flow. If the flow has been retried, it also sets Saved, because the job may have saved values in an
// earlier round.
func (h *Header) setFlow(value string) {
	h.Flow = parseFlowMark(value)
	isLaterRound := h.Flow != nil && h.Flow.Round > 0
	h.Saved = h.Saved || isLaterRound
}

func (h *Header) setTimeout(value string) (err error) {
	h.ChosenTimeout = true
	h.Timeout, err = parseMillis(value)
	return err
}

func parseUniqueKey(value string) (UniqueKey, error) {
	if len(value) <= uniqueHashLength {
		return "", strconv.ErrSyntax
	}
	return UniqueKey(value), nil
}

func parseOrder(letter string) Order {
	if letter == orderLetters[OrderStrict] {
		return OrderStrict
	}
	return OrderSkipDead
}

// parseExpect parses the header option E: how soon after a tick a run must have succeeded.
func parseExpect(value string) time.Duration {
	if d, err := parseMillis(value); err == nil {
		return d
	} else if value == expectOff {
		return ExpectOff
	}
	return ExpectAuto
}

func parseFlowMark(value string) *FlowMark {
	parts := strings.SplitN(value, "/", 5)
	if len(parts) < 5 {
		return nil
	}
	m := &FlowMark{Round: ParseInt(parts[0]), Step: parts[1], Inputs: parts[2] != "", Flow: parts[4]}
	if parts[3] != "" {
		m.AddsTo = strings.Split(parts[3], ",")
	}
	return m
}

// ParseScheduleHeader parses the header that a schedule stores for its jobs. The time of the enqueue is 0, and
// fields that cannot be read stay empty.
func ParseScheduleHeader(header string) Header {
	h, _ := ParseHeaderLine(strings.Replace(header, "\n", " 0", 1))
	return h
}

// HasExpect reports whether the header of a schedule has the option expect, with any value.
func HasExpect(header string) bool {
	_, found := optionsAfterNewline(header).find(optExpect)
	return found
}

// StepTerms are the encoded Terms that a flow stores for the jobs of one step. They stay a text, so that a flow
// that a later release has started keeps the options which this release does not know.
type StepTerms string

// Group returns the group key of the step's jobs, or "".
func (s StepTerms) Group() string { return optionsAfterNewline(string(s)).value(optGroup) }

// IsOrdered reports whether the step's jobs have an Order.
func (s StepTerms) IsOrdered() bool { return optionsAfterNewline(string(s)).value(optOrder) != "" }

// ExpiresMS returns how many ms after their due time the step's jobs expire, or 0 if they never do.
func (s StepTerms) ExpiresMS() int64 {
	if value := optionsAfterNewline(string(s)).value(optExpiry); value != "" {
		return ParseInt(value)
	}
	return 0
}

// IsDueAt reports whether the step's jobs are due at a fixed time, as opposed to after a delay.
func (s StepTerms) IsDueAt() bool {
	fields := strings.SplitN(string(s), " ", 4) // class, delay, due time and header
	return len(fields) == 4 && fields[2] != ""
}

// options is the part of a header that follows the fixed fields, such as " c t10000". Search only this part for a
// letter, because a kind such as Export looks like an option too.
type options string

// splitHeader splits the first line of a body into its five fixed fields and its options.
func splitHeader(line string) (fixed string, rest options) {
	const fixedFields = 5
	fields := strings.Fields(line)
	if len(fields) <= fixedFields {
		return line, ""
	}
	return strings.Join(fields[:fixedFields], " "), options(" " + strings.Join(fields[fixedFields:], " "))
}

// optionsAfterNewline returns the options of a schedule's header, or of encoded Terms.
func optionsAfterNewline(text string) options {
	_, rest, _ := strings.Cut(text, "\n")
	return options(rest)
}

// find returns the value of the first option with a letter.
func (all options) find(letter byte) (value string, found bool) {
	for o := range strings.FieldsSeq(string(all)) {
		if o[0] == letter {
			return o[1:], true
		}
	}
	return "", false
}

// value is like find, but returns "" for a missing option.
func (all options) value(letter byte) string {
	value, _ := all.find(letter)
	return value
}
