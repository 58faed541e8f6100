package jobdata

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
)

// This file writes the header of a job, which header.go describes and reads. Suppose that a program enqueues a job
// of the kind mail.send, with a delay of 2 seconds and a timeout of 10. Package queue converts the request into
// Terms, and Terms.Encode turns these into the text that enqueue.lua takes:
//
//	4 2000  1 mail.send 3 5<newline> t10000
//
// The class of the priority, the delay and the due time (here empty) come first. The rest is the header, with a
// newline where the script inserts the time of Redis.
//
// Schedules, flows and copies make new jobs from a header that was stored earlier, perhaps by a later release. So
// their functions change single options of that text, and keep all others, known or not.
//
// Do not change the order of the options. The scripts expect optChosenID first, optOrder directly after optGroup,
// and optKeyPolicy and optUniqueKey last. And the sweeper compares a schedule with the stored one as text.

// Terms is all that Redis must know of a new job, apart from its id, its payload and its unique key. Terms are
// comparable, and neighbors in a batch that have equal Terms share one encoding.
type Terms struct {
	Kind        string
	MaxAttempts int
	Priority    int
	Delay       time.Duration
	At          int64 // the due time in Unix ms, if HasAt is set
	HasAt       bool

	// Exempt makes a queue accept the job even at its capacity. It is for jobs that Kelpie has accepted earlier, so
	// that no caller could handle a refusal.
	Exempt bool

	ChosenID       bool // the caller has given the id, or an idempotency key
	ChosenAttempts bool // the caller has chosen DefaultMaxAttempts, so no definition replaces it
	Await          bool
	IsKeyed        bool // the job has an idempotency key, so Digest is written
	IsUnique       bool // the job has a unique key, so KeyPolicy is written

	// Traceparent names the span of the enqueue, or is all zeros. It is an array, because a string would cost each
	// traced job an allocation.
	Traceparent [55]byte

	Timeout   time.Duration // 0 if the caller has chosen none
	Retention time.Duration
	Expires   time.Duration
	Backoff   Backoff
	TypeMark  jsonshape.Mark
	Digest    string // a hash of the job's content: see Keyed
	Group     string
	Order     Order
	Meta      Meta
	KeyPolicy KeyPolicy
	Copied    Copied
}

// KeyPolicy contains the rules for the unique key of a job.
type KeyPolicy struct {
	OnDuplicate  string        // refuse, replace or update; "" means refuse
	WhileWaiting bool          // the job gives up the key when its first attempt starts
	For          time.Duration // the key stays taken for this long, even if the job ends sooner
}

// exemptMark begins the encoding of Terms with Exempt.
const exemptMark = "!"

// Class returns the priority as the scripts sort it: from 0, which runs first, to 9.
func (t *Terms) Class() int { return 9 - t.Priority }

// Encode returns the argument of enqueue.lua that sets the terms of the jobs after it.
func (t *Terms) Encode() string {
	b := make([]byte, 0, 160)
	if t.Exempt {
		b = append(b, exemptMark...)
	}
	b = strconv.AppendInt(b, int64(t.Class()), 10)
	b = strconv.AppendInt(append(b, ' '), Millis(t.Delay), 10)
	b = append(b, ' ')
	if t.HasAt {
		b = strconv.AppendInt(b, t.At, 10)
	}
	return string(t.appendWithoutTime(append(b, ' ')))
}

// appendWithoutTime appends the header, with a newline in place of the time.
func (t *Terms) appendWithoutTime(b []byte) []byte {
	return t.AppendOptions(append(t.AppendHead(b), '\n'))
}

// AppendHead appends the fields of the header that stand before the time.
func (t *Terms) AppendHead(b []byte) []byte {
	b = append(append(b, FormatVersion+" "...), t.Kind...)
	b = strconv.AppendInt(append(b, ' '), int64(t.MaxAttempts), 10)
	return strconv.AppendInt(append(b, ' '), int64(t.Priority), 10)
}

// AppendOptions appends the options of the header, which follow the time.
func (t *Terms) AppendOptions(b []byte) []byte {
	if t.ChosenID {
		b = appendOption(b, optChosenID, "")
	}
	if t.ChosenAttempts {
		b = appendOption(b, optChosenAttempts, "")
	}
	if t.Timeout != 0 {
		b = AppendTimeout(b, t.Timeout)
	}
	if t.Retention > 0 || t.Await {
		b = appendMillis(b, optRetention, cmp.Or(t.Retention, AwaitRetention))
	}
	if t.Backoff != (Backoff{}) {
		b = AppendBackoff(b, t.Backoff)
	}
	if t.Await {
		b = appendOption(b, optAwait, "")
		if t.Retention == 0 {
			b = append(b, awaitHeaderOnly...)
		}
	}
	if t.Expires > 0 {
		b = appendMillis(b, optExpiry, t.Expires)
	}
	if t.TypeMark != "" {
		b = appendOption(b, optTypeMark, string(t.TypeMark))
	}
	b = append(b, t.Copied.Options...)
	if t.IsKeyed {
		b = appendOption(b, optDigest, t.Digest)
	}
	if t.Group != "" {
		b = appendOption(b, optGroup, t.Group)
	}
	if t.Order != "" {
		b = appendOption(b, optOrder, orderLetters[t.Order])
	}
	if t.Traceparent[0] != 0 {
		b = append(appendOption(b, optTraceparent, ""), t.Traceparent[:]...)
	}
	if !t.Meta.IsZero() {
		b = appendOption(b, optMeta, t.Meta.text)
	}
	if t.IsUnique {
		b = append(t.KeyPolicy.appendTo(b), t.Copied.KeyPolicy...)
	}
	return b
}

func (p KeyPolicy) appendTo(b []byte) []byte {
	b = appendOption(b, optKeyPolicy, duplicateLetters[p.OnDuplicate])
	if p.WhileWaiting {
		b = append(b, keyWhileWaiting...)
	}
	if p.For > 0 {
		b = strconv.AppendInt(b, Millis(p.For), 10)
	}
	return b
}

// AppendUniqueEnd appends the end of a unique job's header: the key and the newline. This end travels in front of
// the payload, so that jobs with different keys can share their Terms.
func AppendUniqueEnd(b []byte, kind, key string) []byte {
	return append(AppendUniqueKey(appendOption(b, optUniqueKey, ""), kind, key), '\n')
}

// AppendTimeout appends the option for a timeout.
func AppendTimeout(b []byte, d time.Duration) []byte { return appendMillis(b, optTimeout, d) }

// AppendBackoff appends the option for a backoff, even if it is the default.
func AppendBackoff(b []byte, backoff Backoff) []byte {
	return appendOption(b, optBackoff, backoff.text())
}

func appendOption(b []byte, letter byte, value string) []byte {
	return append(append(b, ' ', letter), value...)
}

func appendMillis(b []byte, letter byte, d time.Duration) []byte {
	return strconv.AppendInt(append(b, ' ', letter), Millis(d), 10)
}

// option returns the text of one option, with the space before it.
func option(letter byte, value string) string { return " " + string(rune(letter)) + value }

func millisText(d time.Duration) string { return strconv.FormatInt(Millis(d), 10) }

// rewrite returns the options with each one replaced by the text that change returns for it. "" drops an option.
func (all options) rewrite(change func(letter byte, value string) string) options {
	var out strings.Builder
	for o := range strings.FieldsSeq(string(all)) {
		out.WriteString(change(o[0], o[1:]))
	}
	return options(out.String())
}

// without returns the options that have none of the letters.
func (all options) without(letters ...byte) options {
	return all.rewrite(func(letter byte, value string) string {
		if slices.Contains(letters, letter) {
			return ""
		}
		return option(letter, value)
	})
}

// ScheduleRetention is the retention of a schedule's job if the schedule sets none. See also scheduled_retention in
// internal/store/lua/header.lua.
const ScheduleRetention = 24 * time.Hour

// ScheduleHeader returns the header that a schedule stores for its jobs. The queue's retention replaces
// ScheduleRetention if it is longer, unless isOwnRetention says that the caller has set the retention.
//
// The schedule's option "expect" is in the header and is no field of the schedule's record, because a node of an
// older release drops unknown fields when it rewrites a record.
func (t *Terms) ScheduleHeader(isOwnRetention bool, expect time.Duration) string {
	b := t.appendWithoutTime(nil)
	if isOwnRetention && Millis(t.Retention) == Millis(ScheduleRetention) {
		b = appendMillis(b, optOwnRetention, t.Retention)
	}
	switch expect {
	case 0:
	case ExpectAuto:
		b = appendOption(b, optExpect, expectAuto)
	case ExpectOff:
		b = appendOption(b, optExpect, expectOff)
	default:
		b = appendMillis(b, optExpect, expect)
	}
	return string(b)
}

// TickHeader turns the header of a schedule into the header for the job of a tick. The job does not get the
// schedule's option "expect". It gets the schedule's name, and the first letter of the overlap policy: allow, skip
// or replace.
func TickHeader(header, schedule, overlap string) string {
	all := optionsAfterNewline(header)
	return strings.TrimSuffix(header, string(all)) + string(all.without(optExpect)) + option(optSchedule, overlap[:1]+schedule)
}

// KeyedScheduleHeader returns the header of a schedule for a run that a caller starts with an idempotency key.
func KeyedScheduleHeader(header string, k Keyed) string {
	return strings.Replace(header, "\n", "\n"+option(optChosenID, "")+option(optDigest, k.Digest), 1)
}

// AsRelease19Writes returns the header of a schedule as release 1.9 writes it for the same job: without the options
// which only say that a default was chosen on purpose, and without the mark of the payload's type.
func AsRelease19Writes(header string) string {
	chosenDefaults := []string{option(optChosenAttempts, ""), option(optTimeout, millisText(DefaultTimeout)), option(optBackoff, Backoff{}.text())}
	fixed, _, _ := strings.Cut(header, "\n")
	return fixed + "\n" + string(optionsAfterNewline(header).rewrite(func(letter byte, value string) string {
		if letter == optTypeMark || slices.Contains(chosenDefaults, option(letter, value)) {
			return ""
		}
		return option(letter, value)
	}))
}

// WithTraceparent returns the terms of a step whose jobs belong to the trace of the call that starts the flow.
func (s StepTerms) WithTraceparent(traceparent string) StepTerms {
	return s + StepTerms(option(optTraceparent, traceparent))
}

// AsInput returns the terms of a step whose results another step reads.
func (s StepTerms) AsInput() StepTerms { return s + StepTerms(option(optInput, "")) }

// keepFlowJobs is how long a queue keeps a job of a flow, unless the flow is deleted earlier.
const keepFlowJobs = 30 * 24 * time.Hour

// Encode returns the argument of enqueue.lua for the step's jobs, which get the mark m. They are exempt from the
// queue's capacity, because Kelpie accepted them when their flow started. They also get a retention and count as
// awaited, so that nodes of older releases keep their results and announce their ends.
func (s StepTerms) Encode(m FlowMark) string {
	inputs := ""
	if m.Inputs {
		inputs = flowReadsInputs
	}
	mark := fmt.Sprintf("%d/%s/%s/%s/%s", m.Round, m.Step, inputs, strings.Join(m.AddsTo, ","), m.Flow)
	return exemptMark + string(s) + option(optRetention, millisText(keepFlowJobs)) + option(optAwait, awaitHeaderOnly) + option(optFlow, mark)
}

// UniqueKeyChange returns the text that makes edit.lua replace the unique key in a job's header.
func UniqueKeyChange(from, to UniqueKey) string {
	return option(optUniqueKey, string(from)) + option(optUniqueKey, string(to))
}

// GroupChange returns the text that makes edit.lua replace the group in a job's header.
func GroupChange(from, to string) string { return option(optGroup, from) + option(optGroup, to) }

// The options that a copy does not take from the header of the stored job.
var (
	// These belong to the life of that one job, to its flow or to its enqueue.
	optionsOfOneJob = []byte{
		optPostponed, optChosenID, optDue, optFlow, optOrigins, optInput, optSchedule, optDigest, optNumber,
		optTraceparent, optSuperseded, optSaved, optMovedTo, optOwnExpiry, optRemoved, optForFollowers,
	}

	// The enqueue request of the copy supplies these, because the user may change them.
	optionsOfRequest = []byte{optGroup, optMeta, optKeyPolicy, optOrder, optUniqueKey}

	// A flow awaits and keeps its jobs for itself, so the copy of such a job does not get these.
	optionsOfFlow = []byte{optAwait, optOwnRetention, optRetention}
)

// Copied is what the enqueue of a copy takes from the header of the stored job.
type Copied struct {
	Options   string // the kept options, each with a space before it
	KeyPolicy string // the rules for the unique key, without the policy for duplicates: a copy replaces no job
}

// CopyOf returns what a copy keeps of the first line of a stored body. That includes the options which this release
// does not know. The copy gets the retention and the expiry with which the job was enqueued.
func CopyOf(header string) (c Copied) {
	_, all := splitHeader(header)
	all = all.withOwnRetention()
	kept := all.without(optionsOfOneJob...).without(optionsOfRequest...)
	if all.value(optFlow) != "" {
		kept = kept.without(optionsOfFlow...)
	}
	c.Options = string(kept.rewrite(func(letter byte, value string) string {
		if letter == optExpiry {
			value = cmp.Or(all.value(optOwnExpiry), value)
		}
		return option(letter, value)
	}))
	if policy := all.value(optKeyPolicy); policy != "" {
		c.KeyPolicy = policy[1:]
	}
	return c
}

// WithOwnRetention returns the body of a job with the retention with which it was enqueued.
func WithOwnRetention(body string) string {
	header, payload, _ := strings.Cut(body, "\n")
	fixed, all := splitHeader(header)
	if all == "" {
		return body
	}
	return fixed + string(all.withOwnRetention()) + "\n" + payload
}

// withOwnRetention takes back a retention that the queue or a repair has added. Suppose that a job with a retention
// of a minute is retried by hand, and is therefore kept for an hour. Its header then has both times, and the result
// has only the minute. See with_queue_retention and kept_after_repair in lua/header.lua.
func (all options) withOwnRetention() options {
	own := all.value(optOwnRetention)
	if own == "" || own == all.value(optRetention) {
		return all
	}
	wasOnlyAwaited := own == millisText(AwaitRetention)
	return all.without(optOwnRetention).rewrite(func(letter byte, value string) string {
		switch {
		case letter == optRetention && own == noOwnRetention:
			return ""
		case letter == optRetention:
			value = own
		case letter == optAwait && value == "" && wasOnlyAwaited:
			value = awaitHeaderOnly
		}
		return option(letter, value)
	})
}
