package jobrun

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/lossy"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// While a handler runs, it can report its progress, write log lines and set a result. These calls must not make the
// handler wait for Redis, so they only change a struct in memory. The node sends new progress and log lines in the
// background, with ReportClaims. Whatever is left at the end goes to Redis together with the Result of the attempt.
// jobdata/output.go describes how Redis stores all this.

// output contains what the handler of one attempt has produced: its result, progress and log, the jobs that it
// has added to its flow, and the state of its calls of Save, Once and WaitFor (see resuming). Most attempts have
// no output.
type output struct {
	mu       sync.Mutex
	result   []byte
	progress *jobdata.Progress
	log      []string      // the last jobdata.MaxLogLines lines
	logged   int           // counts all lines, including those that log has dropped
	changes  int           // counts the calls of Progress and Log
	sent     outputCounts  // the two counts at the last report that Redis has answered
	hold     time.Duration // how long the job's group must pause: see Info.HoldGroup

	text        *outputWriter // nil unless the handler has called Info.Output
	hasReturned bool          // the handler has returned, so further text is dropped

	added      []jobdata.AddedJob // the jobs that the handler has added to its flow
	addedBytes int                // the total size of their payloads

	resuming
}

// outputCounts contains the fields logged and changes of an output at one moment.
type outputCounts struct{ logged, changes int }

// change calls f with the locked output of the attempt, and creates the output at the first call. It does nothing
// for an Info without a claim.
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

// noOutput stands in for the output of each attempt that has none. It never changes.
var noOutput output

// inspect is like change, for an f that only reads. It does not allocate an output for an attempt that has none.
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
	p := &jobdata.Progress{Percent: jobdata.RoundPercent(fraction * 100), Text: jobdata.CutText(text, jobdata.MaxLogLine)}
	i.change(func(o *output) { o.progress, o.changes = p, o.changes+1 })
}

// Log appends a line to the job's log. The log keeps the last 20 lines, each truncated to 1 KiB. Log does not block.
func (i *Info) Log(line string) {
	line = jobdata.CutText(line, jobdata.MaxLogLine)
	i.change(func(o *output) {
		o.log = append(jobdata.LastLines(o.log, jobdata.MaxLogLines-1), line)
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
// It returns jobdata.ErrTooLarge if raw is longer than jobdata.MaxResult.
func (c *Claim) SetResult(raw []byte) error { return c.setResult(raw) }

func (i *Info) setResult(raw []byte) error {
	if len(raw) > jobdata.MaxResult {
		return fmt.Errorf("result is over the limit of %d KiB: store it elsewhere and return its key%w", jobdata.MaxResult>>10, jobdata.Silent(jobdata.ErrTooLarge))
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
// been reported without this Claim, by a store.Report with the claim's token, as happens for a pull worker.
func (c *Claim) MarkReported() { c.reported.Store(true) }

// mayHaveProgress reports whether Redis may have stored progress for this attempt, whose output is o.
func (c *Claim) mayHaveProgress(o *output) bool { return c.reported.Load() || o.changes > 0 }

// OutputOf returns the result, the last progress and the log that the handler of c has given.
func OutputOf(c *Claim) (result []byte, p *jobdata.Progress, log []string) {
	c.change(func(o *output) { result, p, log = o.result, o.progress, slices.Clone(o.log) })
	return result, p, log
}

// outputSize estimates how many bytes of output the Result sends to Redis. It returns 0 only if the Result neither
// writes nor deletes any output.
func (s *Result) outputSize() (n int) {
	if s.claim.output.Load() == nil && !s.claim.reported.Load() {
		return 0
	}
	s.claim.inspect(func(o *output) {
		n = len(s.value(o))
		if s.claim.mayHaveProgress(o) {
			n += 1 + len(o.unsent())*jobdata.MaxLogLine
		}
		if o.used || o.text != nil {
			n++
		}
		n += o.addedBytes + 32*len(o.added)
	})
	return n
}

// value returns the handler's result if Redis must store it, which is when the job completes and is kept.
func (s *Result) value(o *output) []byte {
	if s.Verb == jobdata.OutcomeComplete && s.claim.header.Retention > 0 {
		return o.result
	}
	return nil
}

// unsent returns the log lines that Redis has not confirmed.
func (o *output) unsent() []string { return jobdata.LastLines(o.log, o.logged-o.sent.logged) }

// hasExtra reports whether the exchange needs the keys of the output for this Result.
func (s *Result) hasExtra() bool {
	return s.claim.header.Await || s.claim.header.Saved || s.outputSize() > 0
}

// extra encodes the output as the prefix "+<size> ..." of the result's act. ARGV in
// internal/store/lua/exchange/start.lua explains the format.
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
		lines, value := jobdata.EncodeLog(o.unsent()), s.value(o)
		if len(lines)+len(adds)+len(value) == 0 {
			text += " 0 0\t" // the same for many jobs, so that Redis reads it once
			return
		}
		text = fmt.Sprintf("%s %d %d%s\t%s%s", text, s.claim.header.Enqueued, o.logged, lines, adds, value)
	})
	return "+" + strconv.Itoa(len(text)) + " " + text
}

// lastAttemptNote returns the note that jobdata.LastAttempt describes, or "" if there is nothing to note or the job
// will not be kept. If the note of a dead job lacks the progress, the exchange script (settle.lua) adds the
// progress that Redis has stored.
func (s *Result) lastAttemptNote(o *output) string {
	dies := s.Verb == jobdata.OutcomeDead || s.Verb == jobdata.OutcomeLastStall
	if !dies && s.claim.header.Retention == 0 {
		return ""
	}
	worker := jobdata.EscapeNote(WorkerOf(s.claim))
	if worker == "" && s.claim.reported.Load() {
		worker = jobdata.UnnamedWorker
	}
	switch {
	case dies && o.progress != nil:
		return ";" + worker + ";" + jobdata.EscapeNote(fmt.Sprintf("%g %s", o.progress.Percent, o.progress.Text))
	case worker != "":
		return ";" + worker
	}
	return ""
}

// ReportClaims sends the new progress and log lines of these attempts, if there are any. After
// an error the next call sends them again, and Redis adds no line twice.
func ReportClaims(ctx context.Context, c *store.Store, queue string, claims []*Claim) error {
	var reports []store.Report
	var from []*Claim
	var counts []outputCounts
	for _, claim := range claims {
		if claim.output.Load() == nil {
			continue
		}
		claim.change(func(o *output) {
			if o.changes != o.sent.changes {
				reports = append(reports, store.Report{ID: claim.ID, Token: claim.token, Progress: o.progress, Log: slices.Clone(o.unsent()), Logged: o.logged})
				from, counts = append(from, claim), append(counts, outputCounts{o.logged, o.changes})
			}
		})
	}
	if _, err := c.Report(ctx, queue, reports); err != nil {
		return err
	}
	for i, claim := range from {
		claim.change(func(o *output) { o.sent = counts[i] })
	}
	return nil
}
