package jobdata

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A job's history records how its earlier attempts have ended. A node reads it to learn how many attempts are left
// and whether the job may be crashing its workers, and users see the errors in it. The history is one text in the
// queue's hash "tries". When an attempt ends, the node builds the new text with the methods here, and sends it to
// Redis with the result. After the crash of a node, internal/store/lua/reclaim.lua writes the same format.
//
// The text has one line of counts, then a line for each of the last errors, newest first, and then the lines of
// interruptions (see AfterInterruption):
//
//	<attempts spent> <stalls> <unserved> <errors in all>
//	<ms> <attempt> <node>[;[<traceparent>][;[<start ms>][;<worker>[;<host>[;r]]]]] <reason> <JSON string>
//
// worker names the pull worker that ran the attempt (see EncodeWorker), and host its machine. Circuit breakers
// blame the last of node, worker and host that the line contains. The r says that the job died of this error and
// was then retried. The script revive.lua adds it.
//
// Older releases accept no fifth count, so the field unserved stores one of several facts. Leading zeros tell them
// apart, and <s> is the Unix time of the job's first snooze since its last failure:
//
//	3        three times in a row, a node had no handler for the job
//	0<s>     the job has snoozed once
//	00<s>    the job has snoozed more than once
//	000<s>   like 0<s>, but the last snooze was a wait for a turn; 0000<s> is the same for 00<s>
//	01       a zero and one digit: the job has this Deferral
//
// A job waits for a turn if its handler takes many jobs in one call, and already runs as many calls of such retries
// as it may. Older releases read the two zeros of a turn as further snoozes, and release 1.9 reads a Deferral as
// one snooze.

// AttemptHistory is the parsed record of a job's earlier attempts. Its methods return a changed copy, and those
// named After... return the new text for the hash "tries".
//
// Spent counts the attempts that the job has used up, and Stalls counts the crashes during its attempts. NoHandler
// counts how many times in a row a node had no handler for the job. Errors counts all errors, including those whose
// text has been dropped.
//
// Span, Start and Worker describe the current attempt. They are not read from Redis: the node sets them, and
// WithError writes them into the line of a failure.
type AttemptHistory struct {
	Spent, Stalls, NoHandler, Errors int
	Snoozes                          int   // snoozes since the last failure: 0, 1, or 2 for more than one
	SnoozedAt                        int64 // the time of the first of these snoozes, in Unix ms
	ForTurn                          bool  // the last snooze was a wait for a turn: see jobrun.SnoozeForTurn
	Deferral                         Deferral
	lines, interruptions             []string // the stored lines of errors and of interruptions, newest first
	Span                             string   // the traceparent of the current attempt
	Start                            int64    // the start of the current attempt, in Unix ms
	Worker                           string   // the pull worker that runs the current attempt, or ""
}

// A job keeps its last MaxErrors errors. The text of each is cut to MaxErrorText.
const (
	MaxErrors    = 10
	MaxErrorText = 4 << 10 // bytes, before encoding
)

// Failure is an entry in a job's history that records one failed or interrupted attempt.
type Failure struct {
	Attempt int       // the number of the attempt, starting at 1
	At      time.Time // when the failure was recorded
	Node    string    // the name of the node that owned the attempt
	Reason  string    // failed, timeout, panic, refused, undecodable, stalled, expired, replaced or interrupted
	Error   string    // the error message, shortened to at most 4 KiB
	Worker  string    // the pull worker (a worker that fetches jobs over HTTP) that ran the attempt, if known
}

// The values of Failure.Reason. See also ReasonInterrupted.
const (
	ReasonFailed      = "failed"      // the handler returned an error
	ReasonTimeout     = "timeout"     // the attempt exceeded the job's timeout
	ReasonPanic       = "panic"       // the handler panicked
	ReasonRefused     = "refused"     // the handler returned Discard
	ReasonUndecodable = "undecodable" // the job or its payload could not be decoded
	ReasonStalled     = "stalled"     // the node or worker crashed, or interrupted a job that has only one attempt
	ReasonExpired     = "expired"     // the job expired before the attempt could start
	ReasonReplaced    = "replaced"    // a newer job took the unique key; lua/transitions.lua writes this reason
)

// Reasons lists the reasons of failed attempts. It does not include ReasonInterrupted.
var Reasons = []string{ReasonFailed, ReasonTimeout, ReasonPanic, ReasonRefused, ReasonUndecodable, ReasonStalled, ReasonExpired, ReasonReplaced}

// Deferral says why a node has put off a job's attempt without starting it. The next failure or snooze
// resets it.
type Deferral int

// The values of Deferral. The script reschedule.lua writes DeferralEnded.
const (
	NoDeferral         Deferral = iota
	DeferredForOutage           // the retry waits for the end of an outage of its kind: see blame.Trial
	DeferralEnded               // a user has chosen when the attempt runs, so no node puts it off for an outage
	DeferredUnreadable          // a worker could not decode the payload, and another release may: see unreadable.go
)

// turnZeros is how many more leading zeros the field unserved has after a wait for a turn.
const turnZeros = 2

// ParseHistory parses a job's entry in the hash "tries". It never fails: a count that cannot be read is 0, so that
// a damaged history cannot cause the loss of a job.
func ParseHistory(s string) (t AttemptHistory) {
	first, rest, _ := strings.Cut(s, "\n")
	var unserved string
	fmt.Sscanf(first, "%d %d %s %d", &t.Spent, &t.Stalls, &unserved, &t.Errors)
	if len(unserved) == 2 && unserved[0] == '0' {
		t.Deferral = Deferral(ParseInt(unserved))
	} else if number := strings.TrimLeft(unserved, "0"); number != "" && number != unserved {
		t.Snoozes, t.SnoozedAt = len(unserved)-len(number), 1000*ParseInt(number)
		if t.Snoozes > turnZeros {
			t.Snoozes, t.ForTurn = t.Snoozes-turnZeros, true
		}
	} else {
		t.NoHandler, _ = strconv.Atoi(number)
	}
	t.Spent, t.Stalls, t.NoHandler, t.Errors = max(t.Spent, 0), max(t.Stalls, 0), max(t.NoHandler, 0), max(t.Errors, 0)
	if rest == "" {
		return t
	}
	for line := range strings.SplitSeq(rest, "\n") {
		if _, ok := inARow(line); ok {
			t.interruptions = append(t.interruptions, line)
		} else {
			t.lines = append(t.lines, line)
		}
	}
	return t
}

// String returns the history as the hash "tries" stores it.
func (t AttemptHistory) String() string {
	unserved := strconv.Itoa(t.NoHandler)
	if t.Snoozes > 0 {
		unserved = strings.Repeat("0", t.Snoozes) + strconv.FormatInt(t.SnoozedAt/1000, 10)
		if t.ForTurn {
			unserved = strings.Repeat("0", turnZeros) + unserved
		}
	} else if t.NoHandler == 0 && t.Deferral != NoDeferral {
		unserved = "0" + strconv.Itoa(int(t.Deferral))
	}
	s := strings.Join([]string{strconv.Itoa(t.Spent), strconv.Itoa(t.Stalls), unserved, strconv.Itoa(t.Errors)}, " ")
	return strings.Join(slices.Concat([]string{s}, t.lines, t.interruptions), "\n")
}

// AfterFailure returns the text of the history after the current attempt has failed, which spends that attempt.
func (t AttemptHistory) AfterFailure(node, reason, text string) string {
	t = t.WithError(node, reason, text)
	t.Spent++
	return t.String()
}

// WithError adds an error of the current attempt, and drops the oldest error if there are more than MaxErrors. It
// spends no attempt. The new line has "@" in place of the time, which the script fills in from the clock of Redis.
func (t AttemptHistory) WithError(node, reason, text string) AttemptHistory {
	quoted, _ := json.Marshal(clean(text)) // cannot fail for a string
	line := fmt.Sprintf("@ %d %s %s %s", t.Spent+1, t.withNotes(node), reason, quoted)
	t.lines, t.Errors = append([]string{line}, t.lines[:min(len(t.lines), MaxErrors-1)]...), t.Errors+1
	return t.WithoutDelays().WithoutInterruptionsInARow()
}

// WithoutDelays resets NoHandler, Snoozes and Deferral, which say why the job was delayed since its last failure.
func (t AttemptHistory) WithoutDelays() AttemptHistory {
	t.NoHandler, t.Snoozes, t.Deferral = 0, 0, NoDeferral
	return t
}

// AfterNoHandler returns the text of the history after a node has claimed the job and had no handler for it.
func (t AttemptHistory) AfterNoHandler() string {
	t.NoHandler, t.Snoozes = t.NoHandler+1, 0
	return t.String()
}

// AfterSnooze returns the text of the history after a snooze. forTurn sets the field ForTurn.
func (t AttemptHistory) AfterSnooze(forTurn bool) string {
	t.ForTurn = forTurn
	if t.Snoozes == 0 {
		t.SnoozedAt = t.Start
	}
	t.NoHandler, t.Snoozes = 0, min(t.Snoozes+1, 2)
	return t.WithoutInterruptionsInARow().String()
}

// Failures returns the stored failures, the newest first. A line that cannot be parsed becomes the error
// text of its Failure. A crash may cost no attempt at first, and be charged after a later crash. Its stored
// attempt number is then too low, and Failures corrects it.
func (t AttemptHistory) Failures() []Failure {
	out := make([]Failure, 0, len(t.lines))
	for _, line := range t.lines {
		f := parseFailure(line)
		if len(out) > 0 && f.Attempt > 0 {
			f.Attempt = max(f.Attempt, out[len(out)-1].Attempt-1)
		}
		out = append(out, f)
	}
	return out
}

// LastFailure returns the newest stored failure. ok is false if the history contains no failure.
func (t AttemptHistory) LastFailure() (f Failure, ok bool) {
	if len(t.lines) == 0 {
		return f, false
	}
	return parseFailure(t.lines[0]), true
}

// HasFailures reports whether the history contains at least one failure.
func (t AttemptHistory) HasFailures() bool { return len(t.lines) > 0 }

func parseFailure(line string) Failure {
	f := strings.SplitN(line, " ", 5)
	if len(f) < 5 {
		return Failure{Reason: ReasonUndecodable, Error: clean(line)}
	}
	ms, _ := strconv.ParseInt(f[0], 10, 64)
	attempt, _ := strconv.Atoi(f[1])
	var text string
	if json.Unmarshal([]byte(f[4]), &text) != nil {
		text = clean(f[4])
	}
	n := notesOf(line)
	return Failure{Attempt: attempt, At: time.UnixMilli(ms).UTC(), Node: n.node, Reason: f[3], Error: text, Worker: DecodeWorker(n.worker)}
}

// Starts maps the time of each failure, in Unix ms, to the start of its attempt. A failure is missing if an older
// release has recorded it, or if the sweeper has recorded it after a crash, because neither stores the start.
func (t AttemptHistory) Starts() map[int64]time.Time {
	starts := map[int64]time.Time{}
	for _, line := range t.lines {
		if start := notesOf(line).start; start > 0 {
			starts[parseFailure(line).At.UnixMilli()] = time.UnixMilli(start).UTC()
		}
	}
	return starts
}

// Retries reports for each entry of Failures whether the job died of that failure and was then retried. After such
// a retry, the attempts are numbered from 1 again. Release 1.9 does not mark its retries, so only the falling
// numbers reveal them.
func (t AttemptHistory) Retries() []bool {
	failures, retried := t.Failures(), make([]bool, len(t.lines))
	for i, line := range t.lines {
		numbersFall := i > 0 && failures[i-1].Attempt > 0 && failures[i-1].Attempt < failures[i].Attempt
		retried[i] = notesOf(line).wasRetried || numbersFall
	}
	return retried
}

// Blamed returns, for each entry of Failures, the node or the pull worker (see EncodeWorker) that ran the attempt.
func (t AttemptHistory) Blamed() []string {
	names := make([]string, len(t.lines))
	for i, line := range t.lines {
		names[i] = notesOf(line).blamed
	}
	return names
}

// PreviousSpan returns the traceparent of the latest failed attempt that recorded a span, or "".
func (t AttemptHistory) PreviousSpan() string {
	for _, line := range t.lines {
		if span := notesOf(line).span; span != "" {
			return span
		}
	}
	return ""
}

// FirstFailedAt returns when the job's first attempt failed, in Unix ms. If the job was retried by hand, the
// attempts before that retry do not count. If the first failure is no longer stored, the oldest stored failure
// takes its place.
func (t AttemptHistory) FirstFailedAt() (at int64) {
	for _, line := range t.lines {
		fields := strings.SplitN(line, " ", 3)
		at = ParseInt(fields[0])
		if len(fields) < 3 || fields[1] == "1" {
			break
		}
	}
	return at
}

// LastTook returns for how many ms the last failed attempt ran, or 0 if its start is unknown. Call it only if
// HasFailures is true.
func (t AttemptHistory) LastTook() int64 {
	start := notesOf(t.lines[0]).start
	if start == 0 {
		return 0
	}
	return max(parseFailure(t.lines[0]).At.UnixMilli()-start, 0)
}

// spanMark separates the node in the line of a failure from the notes about its attempt. The notes share the field
// of the node, because older releases accept additional text only there.
const spanMark = ";"

// notes is the parsed third field in the line of a failure, which says who ran the attempt and when it started.
type notes struct {
	node, span     string
	start          int64
	worker, blamed string // blamed is the worker, the node, or the host of a silent worker as release 1.6 wrote it
	wasRetried     bool
}

// withNotes returns the third field of a failure's line for the current attempt: the node, and then the notes.
func (t AttemptHistory) withNotes(node string) string {
	parts := []string{node, t.Span, ""}
	if t.Start > 0 {
		parts[2] = strconv.FormatInt(t.Start, 10)
	}
	if t.Worker != "" {
		parts = append(parts, EncodeWorker(t.Worker))
	}
	return strings.TrimRight(strings.Join(parts, spanMark), spanMark)
}

// notesOf parses the notes in the line of a failure. Parts that the line lacks stay empty.
func notesOf(line string) notes {
	f := strings.SplitN(line, " ", 4)
	if len(f) < 4 {
		return notes{}
	}
	var parts [6]string
	copy(parts[:], strings.Split(f[2], spanMark))
	return notes{parts[0], parts[1], ParseInt(parts[2]), parts[3], cmp.Or(parts[4], parts[3], parts[0]), parts[5] == "r"}
}

// EncodeWorker returns the name of a pull worker as a history stores it: "@" and the URL-encoded name. The "@" tells
// a worker from a node, and the encoding keeps spaces out of the line.
func EncodeWorker(name string) string { return "@" + url.QueryEscape(name) }

// DecodeWorker returns the name that EncodeWorker has encoded. It returns "" for the name of a node, and for a
// damaged name.
func DecodeWorker(text string) string {
	encoded, isWorker := strings.CutPrefix(text, "@")
	if !isWorker {
		return ""
	}
	name, _ := url.QueryUnescape(encoded)
	return name
}

// noAttempt ends the line of a crash that has cost no attempt. The script reclaim.lua writes the same text.
const noAttempt = `, no attempt spent"`

// FreeStalls returns how many of the job's crashes have cost no attempt so far. It looks only at the newest Stalls
// crashes among the stored errors.
func (t AttemptHistory) FreeStalls() (n int) {
	left := t.Stalls
	for _, line := range t.lines {
		if left == 0 {
			break
		}
		if f := strings.SplitN(line, " ", 5); len(f) == 5 && f[3] == ReasonStalled {
			left--
			if strings.HasSuffix(line, noAttempt) {
				n++
			}
		}
	}
	return n
}

// WithFreeCrash adds a crash that costs the job no attempt, because another job may have caused the crash.
func (t AttemptHistory) WithFreeCrash(node, text string) AttemptHistory {
	t = t.WithError(node, ReasonStalled, text+strings.TrimSuffix(noAttempt, `"`))
	t.Stalls++
	return t
}

// WithChargedCrash adds a crash that costs the job an attempt. The earlier free crashes are charged too, so a job
// with two free crashes has spent three attempts afterwards.
func (t AttemptHistory) WithChargedCrash(node, text string) AttemptHistory {
	free := t.FreeStalls()
	t.Spent, t.lines = t.Spent+free, slices.Clone(t.lines)
	for i, line := range t.lines {
		if rest, ok := strings.CutSuffix(line, noAttempt); ok && free > 0 {
			t.lines[i], free = rest+`"`, free-1
		}
	}
	t = t.WithError(node, ReasonStalled, text)
	t.Spent++
	t.Stalls++
	return t
}

// SuspectCrashes is the number of crashes at which a job becomes a suspect: see IsSuspect.
const SuspectCrashes = 2

// IsSuspect reports whether the job was running during at least two crashes, and so may have caused them.
func (t AttemptHistory) IsSuspect() bool { return t.Stalls >= SuspectCrashes }

const (
	// ReasonInterrupted is the Failure.Reason of an attempt that ended because its node or worker stopped
	// or drained.
	ReasonInterrupted = "interrupted"
	// TooManyInterruptions is the number of interruptions in a row at which a job counts as a problem. The script
	// notes.lua uses the same number.
	TooManyInterruptions = 3

	maxInterruptions = 10 // how many lines of interruptions a history keeps
	interruptedMark  = ReasonInterrupted + ":"
)

// AfterInterruption returns the text of the history after one more interruption. hasAdvanced says that the attempt
// has saved a new value.
//
// An interruption is an attempt that ends because its node or worker stops or drains. It is not an error. Its line
// is kept apart, after the lines of the errors, so that it never displaces an error:
//
//	<ms> <attempt> <node> interrupted:<n> <JSON string>
//
// In the newest line, n counts the interruptions in a row without progress. It returns to 0 when the job saves a
// new value (see save.lua), and when an attempt fails or snoozes.
func (t AttemptHistory) AfterInterruption(node string, hasAdvanced bool) string {
	row, text := t.InterruptionsInARow()+1, "stopped without saving a new value"
	if hasAdvanced {
		row, text = 0, "stopped after saving a new value"
	}
	line := fmt.Sprintf("@ %d %s %s%d %q", t.Spent+1, node, interruptedMark, row, text)
	t.interruptions = append([]string{line}, t.interruptions[:min(len(t.interruptions), maxInterruptions-1)]...)
	t.NoHandler = 0
	return t.String()
}

// inARow returns the count in the line of an interruption. ok is false for any other line.
func inARow(line string) (n int, ok bool) {
	f := strings.SplitN(line, " ", 5)
	if len(f) < 5 {
		return 0, false
	}
	count, ok := strings.CutPrefix(f[3], interruptedMark)
	return int(ParseInt(count)), ok
}

// InterruptionsInARow counts the interruptions since the job last saved a new value, failed or snoozed.
func (t AttemptHistory) InterruptionsInARow() (n int) {
	if len(t.interruptions) > 0 {
		n, _ = inARow(t.interruptions[0])
	}
	return max(n, 0)
}

// WithoutInterruptionsInARow sets the count of interruptions in a row to 0. The lines of the interruptions stay.
func (t AttemptHistory) WithoutInterruptionsInARow() AttemptHistory {
	if n := t.InterruptionsInARow(); n > 0 {
		t.interruptions = slices.Clone(t.interruptions)
		t.interruptions[0] = strings.Replace(t.interruptions[0], " "+interruptedMark+strconv.Itoa(n), " "+interruptedMark+"0", 1)
	}
	return t
}

// Interruptions returns the job's most recent interruptions, newest first.
func (t AttemptHistory) Interruptions() (all []Failure) {
	for _, line := range t.interruptions {
		f := parseFailure(line)
		f.Reason = ReasonInterrupted
		all = append(all, f)
	}
	return all
}

// forgivenErrors limits how often progress excuses a job's crashes. Once the job has had this many errors, a new
// value does not reset its count of crashes. Without a limit, a job that saves and then crashes its worker could do
// so for ever.
const forgivenErrors = 100

// Advanced returns the history after a new value was saved. The job makes progress, so its counts of crashes and of
// interruptions in a row start again at 0. The script save.lua applies the same rule in Redis.
func (t AttemptHistory) Advanced() AttemptHistory {
	if t.Errors < forgivenErrors {
		t.Stalls = 0
	}
	return t.WithoutInterruptionsInARow()
}
