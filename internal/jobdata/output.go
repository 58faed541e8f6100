package jobdata

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Three hashes have the output of jobs, by id:
//
//	results   <enqueued ms> <result>, or <enqueued ms>- once only the flow of the job has it
//	progress  <token> <ms of the last report>[;<pull worker, URL-encoded>[;<lease ms>;<deadline ms>]] [<percent> <text>]
//	lines     <enqueued ms> <fence> <lines of this attempt>[ <token>], then each log line: a newline and a JSON string
//
// Fence and count in lines are those of the last attempt that has logged. The next one copies them
// to a line of their own, behind the lines that they describe (format 1.7). Older releases skip it.
//
// The token in lines is that of the last attempt of a job that has ended and is kept (format 1.4).
// If the job has no log, the token is the whole value. Older releases ignore it in both forms,
// and delete it like a log. A note can follow the token: see lastattempt.go.
//
// Older releases delete a job and leave its output. So each value names its job or attempt, and
// readers ignore the values of others. lua/trim.lua deletes them.

// Limits of a job's output.
const (
	MaxResult   = 64 << 10 // the largest result, in bytes
	MaxLogLines = 20       // the last ones are kept
	MaxLogLine  = 1 << 10  // bytes of a log line or a progress text; the rest is cut
)

// Progress is the progress that a handler has reported for its attempt.
type Progress struct {
	Percent float64 // how much of the work is done, from 0 to 100
	Text    string  // the handler's status message
}

func LastLines(lines []string, n int) []string { return lines[max(len(lines)-n, 0):] }

func EncodeLog(lines []string) string {
	var b []byte
	for _, line := range LastLines(lines, MaxLogLines) {
		quoted, _ := json.Marshal(CutText(line, MaxLogLine)) // cannot fail for a string
		b = append(append(b, '\n'), quoted...)
	}
	return string(b)
}

// RoundPercent limits p to 0..100 and rounds it to four decimals.
func RoundPercent(p float64) float64 {
	if p > 0 { // not NaN
		return float64(int(min(p, 100)*1e4+0.5)) / 1e4
	}
	return 0
}

// own returns the rest of a value of results or lines, if it belongs to this job.
func (h Header) own(value string) (string, bool) {
	return strings.CutPrefix(value, strconv.FormatInt(h.Enqueued, 10)+" ")
}

// ParseResult returns the job's result from its value in the hash results. It returns nil if the value
// belongs to another job with the same id.
func (h Header) ParseResult(value string) []byte {
	if result, ok := h.own(value); ok {
		return []byte(result)
	}
	return nil
}

// ParseLog returns the job's log from its value in the hash lines. It returns nil if the value belongs to
// another job with the same id. starts[i] is the start of the attempt that wrote log[i], or the zero time
// if that is unknown.
func (h Header) ParseLog(value string) (log []string, starts []time.Time) {
	rest, ok := h.own(value)
	if !ok {
		return nil, nil
	}
	head, lines, _ := strings.Cut(rest, "\n")
	marked := 0 // lines before the last mark
	for text := range strings.SplitSeq(lines+"\n"+head, "\n") {
		var line string
		var fence int64
		var count int
		if json.Unmarshal([]byte(text), &line) == nil {
			log, starts = append(log, line), append(starts, time.Time{})
		} else if _, err := fmt.Sscanf(text, "%d %d", &fence, &count); err == nil {
			for i := max(marked, len(log)-count); i < len(log); i++ {
				starts[i] = time.UnixMilli(fence / 1000).UTC() // a fence is a time in microseconds
			}
			marked = len(log)
		}
	}
	return log, starts
}

// ParseLastAttempt returns the node and the start of the job's last attempt, from the token in its value in
// the hash lines. Both are zero if the value has no token, or belongs to an earlier job with the same id.
func (h Header) ParseLastAttempt(value string) (node string, start time.Time) {
	head, _, _ := strings.Cut(value, "\n")
	words := strings.Fields(head)
	if len(words) != 2 && len(words) != 5 {
		return "", start
	}
	token := words[len(words)-2:]
	if ms := ParseInt(token[0]) / 1000; ms >= h.Enqueued { // a fence is a time in microseconds
		return NodeName(token[1]), time.UnixMilli(ms).UTC()
	}
	return "", start
}

// ParseProgress parses a job's value in the hash progress. at is the time of the last Report, or zero if
// the value belongs to another token. p is nil if no Report had a Progress. worker names the pull worker
// that holds the job, if any.
func ParseProgress(value, token string) (p *Progress, worker string, at time.Time) {
	rest, ok := strings.CutPrefix(value, token+" ")
	if !ok {
		return nil, "", at
	}
	ms, rest, _ := strings.Cut(rest, " ")
	ms, worker, _ = strings.Cut(ms, ";")
	worker, _, _ = strings.Cut(worker, ";")
	worker, _ = url.QueryUnescape(worker) // "" if it is damaged
	number, text, _ := strings.Cut(rest, " ")
	if n, err := strconv.ParseFloat(number, 64); err == nil {
		p = &Progress{RoundPercent(n), text}
	}
	return p, worker, time.UnixMilli(ParseInt(ms))
}

// notKeptPrefix begins a line of a job's log if a pull worker could not send the result that a caller awaits.
// The clients for Python and TypeScript write that line. A line of the log needs no new field of a settlement,
// which a node of release 1.9 would refuse.
const notKeptPrefix = "the result was not kept: "

// WhyNotKept returns why a completed job with this log has no result although its handler returned one, or "".
func WhyNotKept(log []string) string {
	for _, line := range slices.Backward(log) {
		if why, found := strings.CutPrefix(line, notKeptPrefix); found {
			return why
		}
	}
	return ""
}

// The hash progress has the pull worker and the progress of an attempt only while the attempt runs. An operator
// also wants to know which worker has completed a job, and how far a dead job had come. So the token of the last
// attempt, in the hash lines, can have a note behind it (format 1.10):
//
//	<fence> <session>;[<pull worker>][;<percent> <text>]
//
// The worker and the progress are URL-encoded, and so is each "-" in them. Older releases take the name of the
// node from the text before the last "-" of the session, so they ignore the note.

// UnnamedWorker stands in a note for a pull worker whose name the node did not know. That can happen if the
// worker has sent its result to another node than the one that gave it the job.
const UnnamedWorker = "*"

// LastAttempt is what the note says about the last attempt of a job that has ended.
type LastAttempt struct {
	IsPulled bool      // a pull worker ran the attempt
	Worker   string    // the name of that worker, if it is known
	Progress *Progress // the last report of a dead job, or nil
}

func EscapeNote(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "-", "%2D") }

// ParseLastAttemptNote reads the note from a job's value in the hash lines. The note belongs to the job only
// if Header.ParseLastAttempt finds a node in that value.
func ParseLastAttemptNote(value string) (a LastAttempt) {
	head, _, _ := strings.Cut(value, "\n")
	_, note, _ := strings.Cut(head, ";")
	worker, report, _ := strings.Cut(note, ";")
	a.IsPulled = worker != ""
	if worker != UnnamedWorker {
		a.Worker, _ = url.QueryUnescape(worker) // "" if it is damaged
	}
	report, _ = url.QueryUnescape(report)
	number, text, _ := strings.Cut(report, " ")
	if n, err := strconv.ParseFloat(number, 64); err == nil {
		a.Progress = &Progress{RoundPercent(n), text}
	}
	return a
}

// KeepOutputFor is how long a job that ends with output is kept at least, so that its followers can read
// the last lines. lua/prelude.lua has the same time.
const KeepOutputFor = time.Minute
