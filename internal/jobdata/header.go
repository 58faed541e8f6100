package jobdata

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
)

// FormatVersion is the major version of the data in Redis. Each job header starts with it. The shared key
// named format has it too, alone or as MAJOR.MINOR. See Versions in doc.go for what a major and a minor
// version may change.
const FormatVersion = "1"

// Header is the parsed first line of a body. lua/header.lua has its grammar.
type Header struct {
	Kind           string
	MaxAttempts    int
	Priority       int
	Enqueued       int64 // ms
	Due            int64 // ms, 0 if none was given
	Postponed      int64 // ms: the time that a reschedule has given to a job that keeps Due
	Number         int64 // the order among delayed jobs with the same due time
	ChosenID       bool
	ChosenAttempts bool // the producer has chosen DefaultMaxAttempts, so no definition replaces it
	ChosenTimeout  bool // the header has a timeout, which may equal the default
	Timeout        time.Duration
	Retention      time.Duration
	Backoff        Backoff
	Expires        time.Duration
	Unique         UniqueKey
	Origins        string         // the queues from which it has moved here, between commas; only with ChosenID
	Schedule       string         // that has started the job
	Expect         time.Duration  // only in the header of a schedule
	TypeMark       jsonshape.Mark // of the Go type that has written the payload
	Traceparent    string
	Digest         string
	Group          string
	Order          Order
	Meta           Meta
	Flow           *FlowMark // nil unless the job belongs to a flow
	IsInput        bool      // a step of that flow reads its result
	Saved          bool      // it may have values in the hash saved; if false, ignore an entry there
	OnlyDefault    bool      // it has the retention of its queue or of a repair, and none of its own
	Await          bool
	HeaderOnly     bool   // the retention does not keep the payload
	ForFollowers   bool   // the job has ended, and is kept for KeepOutputFor
	Removed        bool   // the job was removed; the header only keeps its id reserved
	MovedTo        string // with Removed: the job has gone to this queue
}

// ParseBody splits a body; the payload shares its memory.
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

func (h *Header) option(o string) (err error) {
	if o == "" {
		return strconv.ErrSyntax
	}
	value := o[1:]
	switch o[0] {
	case 'a':
		h.Postponed = ParseInt(value)
	case 'A':
		h.ChosenAttempts = true
	case 'c':
		h.ChosenID = h.ChosenID || value == ""
	case 'd':
		h.Due, err = strconv.ParseInt(value, 10, 64)
	case 'e':
		h.Await, h.HeaderOnly = true, value == "h"
	case 'f':
		h.setFlow(value)
	case 'g':
		h.Group = value
	case 'h':
		h.Origins = value
	case 'q':
		h.Order = parseOrder(value)
	case 'i':
		h.IsInput = true
	case 'j':
		h.Schedule = value[min(len(value), 1):]
	case 'E':
		h.Expect = parseExpect(value)
	case 'k':
		h.Digest = value
	case 'l':
		h.OnlyDefault = value == "0"
	case 'm':
		h.Meta = Meta{value}
	case 'n':
		h.Number = ParseInt(value)
	case 'O':
		h.ForFollowers = true
	case 'p':
		h.Traceparent = value
	case 't':
		err = h.setTimeout(value)
	case 'T':
		h.TypeMark = jsonshape.Mark(value)
	case 'r':
		h.Retention, err = parseMillis(value)
	case 'b':
		h.Backoff, err = parseBackoff(value)
	case 'x':
		h.Expires, err = parseMillis(value)
	case 'v':
		h.Saved = true
	case 'w':
		h.MovedTo = value
	case 'z':
		h.Removed = true
	case 'u':
		h.Unique, err = parseUniqueKey(value)
	default: // ignore options of later minor versions
	}
	return err
}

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
	if letter == OrderLetters[OrderStrict] {
		return OrderStrict
	}
	return OrderSkipDead
}

// DueAt is the first due time.
func (h Header) DueAt() int64 { return cmp.Or(h.Due, h.Enqueued) }

// PlannedAt is when the job is due by its enqueue or by a reschedule that has postponed it.
func (h Header) PlannedAt() int64 { return cmp.Or(h.Postponed, h.DueAt()) }

// KeepFor returns how long (ms) a completed job is kept, and whether only its header is kept.
// lua/prelude.lua has the same rule for the other final states.
func (h Header) KeepFor() (ms int64, headerOnly bool) {
	if h.ChosenID {
		ms = KeepIDFor.Milliseconds()
	}
	if h.ForFollowers {
		ms = KeepOutputFor.Milliseconds()
	}
	return max(ms, h.Retention.Milliseconds()), h.HeaderOnly || h.ChosenID && h.Retention == 0
}

// KeepIDFor is how long an id that a caller chose stays reserved after the job ends.
const KeepIDFor = 10 * time.Minute

// The priority and the timeout of a job that does not set them. The header of such a job omits the timeout,
// but always contains the priority.
const (
	DefaultPriority = 5
	DefaultTimeout  = 30 * time.Minute
)

// The values of Header.Expect that are not durations. Zero means that a schedule does not have the option.
const (
	ExpectAuto time.Duration = -1
	ExpectOff  time.Duration = -2
)

// parseExpect parses the header option E: how soon after a tick a run must have succeeded.
func parseExpect(value string) time.Duration {
	if d, err := parseMillis(value); err == nil {
		return d
	} else if value == "off" {
		return ExpectOff
	}
	return ExpectAuto
}

// Exempt marks jobs that a queue must accept even if it is at its capacity. Kelpie has accepted these jobs
// earlier, and no caller could handle a refusal. Exempt is a prefix of the argument of enqueue.lua that holds
// their priority, due time and options.
const Exempt = "!"

// HoldsNewerJobs reports that newer jobs may wait for this job, and would start if it were dead. That holds for the
// job of a schedule, and for a job in a group that skips dead jobs.
func (h *Header) HoldsNewerJobs() bool { return h.Schedule != "" || h.Order == OrderSkipDead }

// DefaultMaxAttempts is how many attempts a job gets if neither its enqueue nor its worker sets a number.
const DefaultMaxAttempts = 3

// ChosenAttemptsOption marks a header whose producer has chosen DefaultMaxAttempts on purpose.
const ChosenAttemptsOption = " A"

// AppendTimeout appends the header option t.
func AppendTimeout(header []byte, d time.Duration) []byte {
	return strconv.AppendInt(append(header, " t"...), Millis(d), 10)
}

// AppendBackoff appends the header option b.
func AppendBackoff(header []byte, b Backoff) []byte {
	return append(append(header, " b"...), b.text()...)
}

// AsRelease19Writes returns the header of a schedule as release 1.9 writes it for the same job: without the options
// which only say that a default was chosen on purpose, and without the mark of the payload's type.
func AsRelease19Writes(header string) string {
	fixed, options, _ := strings.Cut(header, "\n")
	left := []string{ChosenAttemptsOption, string(AppendTimeout(nil, DefaultTimeout)), string(AppendBackoff(nil, Backoff{}))}
	header = fixed + "\n"
	for option := range strings.FieldsSeq(options) {
		option = " " + option
		if !slices.Contains(left, option) && !strings.HasPrefix(option, TypeMarkOption) {
			header += option
		}
	}
	return header
}

// TypeMarkOption begins the header option with the jsonshape.Mark of a payload.
const TypeMarkOption = " T"
