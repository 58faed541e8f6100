package store

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
)

// Info describes a job and its current attempt. Handlers and middleware receive it.
type Info struct {
	ID, Kind, Queue string // the job's id, its type (which selects the handler), and its queue
	// Attempt is the number of this attempt, starting at 1. A run that does not count against MaxAttempts, such
	// as a run that snoozes, does not raise the number.
	Attempt int
	// MaxAttempts is how many attempts the job gets. If the last attempt fails, the job is dead (failed for good).
	MaxAttempts int
	// Fence is a fencing token: a number that rises each time a job of the queue is handed to a worker. Store it
	// with your side effects, so that you can reject a late write from an earlier run of the job.
	Fence      int64
	Priority   int           // 0 to 9; a higher priority runs first
	EnqueuedAt time.Time     // when the job was enqueued
	DueAt      time.Time     // when the job first became due; equals EnqueuedAt if the job had no delay
	Timeout    time.Duration // how long this attempt may run
	Payload    []byte        // the job's input, exactly as it was enqueued
	Group      string        // the job's group key, such as a tenant, or ""
	Order      Order         // how the job is ordered within its group, or "" if it is not ordered
	Meta       Meta          // the key-value metadata that the job was enqueued with
	Flow, Step string        // the id of the job's flow and the name of its step, or "" outside a flow

	backoff Backoff  // zero: the default
	clock   *reading // the last reading of Redis's clock; nil in tests of handlers
	claim   *Claim   // takes result, progress and log; nil in an Info that a test has made
}

// Now returns the current time by Redis's clock, so the time is right even if the local clock is wrong. Now does
// no I/O: it adds the elapsed time to the time in Redis's last reply. In a test of a handler, Now returns the
// local time.
func (i *Info) Now() time.Time {
	if i.clock == nil {
		return time.Now().UTC()
	}
	return i.clock.now()
}

// SetClock gives the claim the store's last reading of Redis's clock, from which Now computes the time.
func (c *Claim) SetClock(of *Store) { c.clock = of.ClockOf(c.Queue).last.Load() }

// Detached returns a copy of the claim's Info without the clock and the output (result, progress and log),
// because these belong to the goroutine of the handler.
func (c *Claim) Detached() Info {
	return Info{
		ID: c.ID, Kind: c.Kind, Queue: c.Queue, Attempt: c.Attempt, MaxAttempts: c.MaxAttempts, Fence: c.Fence, Priority: c.Priority,
		EnqueuedAt: c.EnqueuedAt, DueAt: c.DueAt, Timeout: c.Timeout, Payload: c.Payload, Group: c.Group, Order: c.Order, backoff: c.backoff,
		Flow: c.Flow, Step: c.Step, Meta: c.Meta,
	}
}

// Backoff returns the job's retry backoff, which sets the delay between its attempts. It returns the zero value
// if the job uses the default backoff.
func (i *Info) Backoff() Backoff { return i.backoff }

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

func parseMillis(s string) (time.Duration, error) {
	ms, err := strconv.ParseUint(s, 10, 42)
	return time.Duration(ms) * time.Millisecond, err
}

// ParseInt parses an integer. It also accepts a float, such as a score, and truncates it. It returns 0 if s
// is not a number.
func ParseInt(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		f, _ := strconv.ParseFloat(s, 64) // a score, or nothing
		return int64(f)
	}
	return n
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

// Millis and UnixMillis round up, so that a job never runs early.
func Millis(d time.Duration) int64 {
	return (d + time.Millisecond - 1).Milliseconds()
}

func UnixMillis(t time.Time) int64 {
	return t.Add(time.Millisecond - 1).UnixMilli()
}

// The priority and the timeout of a job that does not set them. The header of such a job omits the timeout,
// but always contains the priority.
const (
	DefaultPriority = 5
	DefaultTimeout  = 30 * time.Minute
)

// MaxDelay is the longest delay of a job.
const MaxDelay = 100 * 365 * 24 * time.Hour

// Growth selects how the retry delay of a Backoff grows from one attempt to the next.
type Growth string

// The values of Growth. Each comment gives the delay after attempt n, and the first delays for a Base of 1 s.
const (
	Quadratic   Growth = "q" // Base·n²: 1, 4, 9, 16 s
	Exponential Growth = "e" // Base·2^(n-1): 1, 2, 4, 8 s
	Constant    Growth = "c" // Base: 1, 1, 1, 1 s
)

// GrowthNames are the names that users write for the values of Growth. The first letter of each name is its
// Growth.
var GrowthNames = []string{"quadratic", "exponential", "constant"}

// Backoff sets how long a job waits after a failed attempt before it is retried. The zero value waits 1, 4, 9, ...
// seconds. Kelpie adds a random jitter of up to 10 %, so that jobs which failed together do not run again
// together. Claim.Settle computes the delay.
type Backoff struct {
	Growth Growth        // how the delay grows with each attempt; default Quadratic
	Base   time.Duration // the delay after the first attempt; default 1 s
	Max    time.Duration // the longest delay, including jitter; the default and the upper limit are 24 h
}

const maxBackoff = 24 * time.Hour

func (b Backoff) filled() Backoff {
	return Backoff{cmp.Or(b.Growth, Quadratic), cmp.Or(b.Base, time.Second), cmp.Or(b.Max, maxBackoff)}
}

// CheckBackoff names the first invalid field.
func CheckBackoff(b Backoff) error {
	b = b.filled()
	switch {
	case b.Growth != Quadratic && b.Growth != Exponential && b.Growth != Constant:
		return fmt.Errorf("backoff growth %q: must be q, e or c%w", b.Growth, BadInput)
	case b.Base < time.Millisecond || b.Base > maxBackoff:
		return fmt.Errorf("backoff base %v: must be 1ms to 24h%w", b.Base, BadInput)
	case b.Max < b.Base || b.Max > maxBackoff:
		return fmt.Errorf("backoff max %v: must be the base %v to 24h%w", b.Max, b.Base, BadInput)
	}
	return nil
}

// Delay returns the retry delay, without jitter, for a job that has used spent attempts. The delay never exceeds
// Max, and does not overflow for a large number of attempts.
func (b Backoff) Delay(spent int) time.Duration {
	b = b.filled()
	n, factor := float64(max(spent, 1)), 1.0
	switch b.Growth {
	case Quadratic:
		factor = n * n
	case Exponential:
		factor = math.Pow(2, n-1)
	}
	if d := float64(b.Base) * factor; d < float64(b.Max) {
		return time.Duration(d)
	}
	return b.Max
}

// jittered returns Delay and up to 10 % more, at most Max.
func (b Backoff) jittered(spent int) time.Duration {
	d := b.Delay(spent)
	return min(d+rand.N(d/10+1), b.filled().Max)
}

// String returns the backoff as a job's header stores it: the letter of the Growth, then Base and Max in
// milliseconds, such as "e500,60000". It returns "" for the default backoff.
func (b Backoff) String() string {
	if b.isDefault() {
		return ""
	}
	return b.text()
}

func (b Backoff) isDefault() bool { return b.filled() == Backoff{}.filled() }

// text is String, but also for the default backoff.
func (b Backoff) text() string {
	b = b.filled()
	return fmt.Sprintf("%s%d,%d", b.Growth, Millis(b.Base), Millis(b.Max))
}

func parseBackoff(s string) (Backoff, error) {
	if s == "" {
		return Backoff{}, nil
	}
	base, most, ok := strings.Cut(s[1:], ",")
	b, errBase := strconv.ParseInt(base, 10, 40)
	m, errMax := strconv.ParseInt(most, 10, 40)
	out := Backoff{Growth(s[:1]), time.Duration(b) * time.Millisecond, time.Duration(m) * time.Millisecond}
	if !ok || errBase != nil || errMax != nil || CheckBackoff(out) != nil {
		return Backoff{}, fmt.Errorf("backoff %q: not understood", s)
	}
	return out, nil
}

// parseExpect parses the header option E: how soon after a tick a run must have succeeded.
func parseExpect(value string) time.Duration {
	if d, err := parseMillis(value); err == nil {
		return d
	} else if value == "off" {
		return lateness.Off
	}
	return lateness.Auto
}

// Exempt marks jobs that a queue must accept even if it is at its capacity. Kelpie has accepted these jobs
// earlier, and no caller could handle a refusal. Exempt is a prefix of the argument of enqueue.lua that holds
// their priority, due time and options.
const Exempt = "!"
