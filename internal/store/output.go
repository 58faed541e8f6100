package store

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/lossy"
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

// output contains what the handler of one attempt has produced: its result, progress and log, the jobs that it
// has added to its flow, and the state of its calls of Save, Once and WaitFor (see resuming). Most attempts have
// no output.
type output struct {
	mu       sync.Mutex
	result   []byte
	progress *Progress
	log      []string      // the last lines
	logged   int           // counts all lines
	changes  int           // counts the calls of Progress and Log
	sent     Report        // the last one that Redis has answered
	hold     time.Duration // of the job's group

	text        *outputWriter // nil unless the handler has asked for it
	hasReturned bool          // the handler

	added      []AddedJob // to the job's flow
	addedBytes int        // of their payloads

	resuming
}

// change calls f with the locked output. It does nothing for an Info without a claim.
func (i *Info) change(f func(*output)) {
	if i.claim == nil {
		return
	}
	if i.claim.output.Load() == nil {
		i.claim.output.CompareAndSwap(nil, new(output))
	}
	o := i.claim.output.Load()
	o.mu.Lock()
	defer o.mu.Unlock()
	f(o)
}

// noOutput is that of all attempts that have none. It never changes.
var noOutput output

// inspect is change for an f that changes nothing. It makes no output.
func (c *Claim) inspect(f func(*output)) {
	if c.output.Load() == nil {
		f(&noOutput)
		return
	}
	c.change(f)
}

// Progress reports the progress of this attempt, as a fraction from 0 to 1 and a status message. It does not block,
// because the node sends the latest report to Redis in the background, once a second.
func (i *Info) Progress(fraction float64, text string) {
	p := &Progress{percent(fraction * 100), cut(text, MaxLogLine)}
	i.change(func(o *output) { o.progress, o.changes = p, o.changes+1 })
}

// Log appends a line to the job's log. The log keeps the last 20 lines, each truncated to 1 KiB. Log does not block.
func (i *Info) Log(line string) {
	line = cut(line, MaxLogLine)
	i.change(func(o *output) {
		o.log = append(last(o.log, MaxLogLines-1), line)
		o.logged, o.changes = o.logged+1, o.changes+1
	})
}

// Result sets the result of the job. It encodes v as JSON, unless v is a []byte, which is used unchanged. The result
// is stored only if this attempt completes the job, and the job has the option Await or a retention.
//
// Result returns an error if v cannot be encoded or is larger than 64 KiB. Return that error from the handler. The
// job then fails for good without a retry, because another attempt would fail in the same way.
func (i *Info) Result(v any) (err error) {
	raw, ok := v.([]byte)
	if !ok {
		if raw, err = json.Marshal(v); err != nil {
			return Discard(fmt.Errorf("result cannot be encoded: %w", err))
		}
		lossy.Check(lossy.Result, i.Kind, v, raw)
	}
	if err := i.setResult(raw); err != nil {
		return Discard(err)
	}
	return nil
}

// SetResult sets the job's result to the bytes raw, which are stored under the same conditions as with Info.Result.
// It returns ErrTooLarge if raw is longer than MaxResult.
func (c *Claim) SetResult(raw []byte) error { return c.setResult(raw) }

func (i *Info) setResult(raw []byte) error {
	if len(raw) > MaxResult {
		return fmt.Errorf("result is over the limit of %d KiB: store it elsewhere and return its key%w", MaxResult>>10, silent{ErrTooLarge})
	}
	i.change(func(o *output) { o.result = slices.Clone(raw) })
	return nil
}

// KeepsResult reports whether the job was enqueued with an option that keeps its result: Await or Retention. The
// queue's default retention does not count, so that a change of that setting does not change what a handler does.
func (i *Info) KeepsResult() bool {
	return i.claim != nil && i.claim.header.Retention > 0 && !i.claim.header.OnlyDefault
}

// MarkReported makes Redis delete the job's stored progress when this attempt ends. Call it if progress may have
// been reported without this Claim, by a Report with the claim's token.
func (c *Claim) MarkReported() { c.reported.Store(true) }

// mayHaveProgress reports whether Redis may have progress of the attempt with this output.
func (c *Claim) mayHaveProgress(o *output) bool { return c.reported.Load() || o.changes > 0 }

// OutputOf returns the result, the last progress and the log that the handler of c has given.
func OutputOf(c *Claim) (result []byte, p *Progress, log []string) {
	c.change(func(o *output) { result, p, log = o.result, o.progress, slices.Clone(o.log) })
	return result, p, log
}

// outputSize returns about how many bytes of output a Result has for Redis, or 0 if it has none.
func (s *Result) outputSize() (n int) {
	if s.claim.output.Load() == nil && !s.claim.reported.Load() {
		return 0
	}
	s.claim.inspect(func(o *output) {
		if n = len(s.value(o)); s.claim.mayHaveProgress(o) {
			n += 1 + len(o.unsent())*MaxLogLine
		}
		if o.used || o.text != nil {
			n++
		}
		n += o.addedBytes + 32*len(o.added)
	})
	return n
}

// value returns the result that Redis must store.
func (s *Result) value(o *output) []byte {
	if s.Verb == OutcomeComplete && s.claim.header.Retention > 0 {
		return o.result
	}
	return nil
}

// unsent returns the log lines that Redis has not confirmed.
func (o *output) unsent() []string { return last(o.log, o.logged-o.sent.logged) }

// hasExtra reports whether the exchange needs the keys of the output for this Result.
func (s *Result) hasExtra() bool {
	return s.claim.header.Await || s.claim.header.Saved || s.outputSize() > 0
}

// extra encodes the output for the exchange script. See ARGV in lua/exchange/start.lua.
func (s *Result) extra() (text string) {
	if s.claim.header.Await {
		text = "e"
	}
	s.claim.inspect(func(o *output) {
		if s.claim.mayHaveProgress(o) {
			text += "p"
		}
		adds := ""
		if s.writesAdds() {
			text, adds = text+"a", encodeAdds(s.claim.Fence, o.added)
		}
		text += s.lastAttemptNote(o)
		lines, value := encodeLog(o.unsent()), s.value(o)
		if len(lines)+len(adds)+len(value) == 0 {
			text += " 0 0\t" // the same for many jobs, so that Redis reads it once
			return
		}
		text = fmt.Sprintf("%s %d %d%s\t%s%s", text, s.claim.header.Enqueued, o.logged, lines, adds, value)
	})
	return "+" + strconv.Itoa(len(text)) + " " + text
}

func last(lines []string, n int) []string { return lines[max(len(lines)-n, 0):] }

func encodeLog(lines []string) string {
	var b []byte
	for _, line := range last(lines, MaxLogLines) {
		quoted, _ := json.Marshal(cut(line, MaxLogLine)) // cannot fail for a string
		b = append(append(b, '\n'), quoted...)
	}
	return string(b)
}

// percent limits p to 0..100 and rounds it to four decimals.
func percent(p float64) float64 {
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
		p = &Progress{percent(n), text}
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
