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

// An attempt can leave output for those who watch its job: a result, a report of its progress, and a few log lines.
// Each queue stores this output in three hashes, by the id of the job. This file parses their entries, and
// jobrun/output.go collects what goes into them.
//
//	results   <enqueued ms> <result>, or <enqueued ms>- once only the job's flow keeps the result
//	progress  <token> <ms of the last report>[;<pull worker, URL-encoded>[;<lease ms>;<deadline ms>]] [<percent> <text>]
//	lines     <enqueued ms> <fence> <lines of this attempt>[ <token>], then each log line: a newline and a JSON string
//
// An entry can outlive its job, because older releases delete a job and leave its output. A new job with the same
// id must not show that output. So each entry names its job by the time of the enqueue, or its attempt by the
// token, and readers ignore an entry that does not match. The script trim.lua deletes such leftovers.
//
// In the hash "lines", the fence and the count describe the last attempt that has logged. When a later attempt
// logs, it copies these two numbers to a line of their own, after the log lines that they describe. Older releases
// skip that line.
//
// The token in the hash "lines" identifies the last attempt of a job that has ended and is kept. If the job has no
// log, the token is the whole entry. Older releases ignore the token in both forms, and delete it like a log. A
// note can follow the token: see LastAttempt.

// Limits of a job's output.
const (
	MaxResult   = 64 << 10 // the largest result, in bytes
	MaxLogLines = 20       // a job keeps its last 20 log lines
	MaxLogLine  = 1 << 10  // bytes of a log line or a progress text; the rest is cut
)

// KeepOutputFor is the least time for which a job with text output is kept after its end, so that callers who
// follow the output can read the last lines. The scripts call this time FOLLOWERS_MS.
const KeepOutputFor = time.Minute

// Progress is the progress that a handler has reported for its attempt.
type Progress struct {
	Percent float64 // how much of the work is done, from 0 to 100
	Text    string  // the handler's status message
}

// LastLines returns the last n lines, or all lines if there are fewer. The result shares the memory of lines.
func LastLines(lines []string, n int) []string { return lines[max(len(lines)-n, 0):] }

// EncodeLog returns the last MaxLogLines lines as the hash "lines" stores them: each is a newline and a JSON
// string.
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

// own removes the time of the enqueue from an entry of the hash "results" or "lines". It reports false if the time
// differs, which means that the entry belongs to another job with the same id.
func (h Header) own(value string) (string, bool) {
	return strings.CutPrefix(value, strconv.FormatInt(h.Enqueued, 10)+" ")
}

// ParseResult returns the job's result from its value in the hash "results". It returns nil if the value belongs to
// another job with the same id.
func (h Header) ParseResult(value string) []byte {
	if result, ok := h.own(value); ok {
		return []byte(result)
	}
	return nil
}

// ParseLog returns the job's log from its value in the hash "lines". It returns nil if the value belongs to another
// job with the same id. starts[i] is the start of the attempt that wrote log[i], or the zero time if that is
// unknown.
func (h Header) ParseLog(value string) (log []string, starts []time.Time) {
	rest, ok := h.own(value)
	if !ok {
		return nil, nil
	}
	head, lines, _ := strings.Cut(rest, "\n")
	marked := 0 // how many log lines precede the last line with a fence and a count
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

// ParseLastAttempt returns the node and the start of the job's last attempt, from the token in its value in the
// hash "lines". Both are zero if the value has no token, or belongs to an earlier job with the same id.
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

// ParseProgress parses a job's entry in the hash "progress", for the attempt with the given token. The result "at"
// is the time of the last report, or zero if the entry belongs to another attempt. p is nil if no report has
// contained a Progress. The result "worker" names the pull worker that holds the job, if any.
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

// notKeptPrefix begins a line of a job's log if a pull worker could not send the result that a caller awaits. The
// clients for Python and TypeScript write that line. They use the log because a node of release 1.9 would refuse a
// new field in their report of the outcome.
const notKeptPrefix = "the result was not kept: "

// WhyNotKept searches the log of a completed job for the reason why the result of its handler was not stored. It
// returns "" if the log gives no such reason.
func WhyNotKept(log []string) string {
	for _, line := range slices.Backward(log) {
		if why, found := strings.CutPrefix(line, notKeptPrefix); found {
			return why
		}
	}
	return ""
}

// LastAttempt is what is known about the last attempt of a job that has ended.
//
// The hash "progress" contains the pull worker and the progress of an attempt only while the attempt runs. But an
// operator also wants to know which worker has completed a job, and how far a dead job had come. So a note can
// follow the token of the last attempt in the hash "lines":
//
//	<fence> <session>;[<pull worker>][;<percent> <text>]
//
// The worker and the progress are encoded with EscapeNote.
type LastAttempt struct {
	IsPulled bool      // a pull worker ran the attempt
	Worker   string    // the name of that worker, if it is known
	Progress *Progress // the last report of a dead job, or nil
}

// UnnamedWorker stands in a note for a pull worker whose name the node did not know. That can happen if the
// worker has sent its result to another node than the one that gave it the job.
const UnnamedWorker = "*"

// EscapeNote URL-encodes a part of the note that LastAttempt describes. It also encodes each "-". Older releases
// take the name of the node from the text before the last "-", and so ignore a note that contains none.
func EscapeNote(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "-", "%2D") }

// ParseLastAttemptNote reads the note from a job's value in the hash "lines". The note belongs to the job only if
// Header.ParseLastAttempt finds a node in that value.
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
