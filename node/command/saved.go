package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

// A long job should not start from zero after a crash or a retry, and may have to wait days for a signal such as an
// approval. An external program asks for both by writing lines to the pipe $KELPIE_PROGRESS.
//
// After the line {"save":{"page":18}}, the node stores the value in Redis, and the next attempt finds it in the
// file $KELPIE_SAVED. After the line {"wait":"approved","timeout":"72h"} and exit code 75, the job waits without a
// process. Its program is started again when the signal arrives or the timeout has passed.

const exitWait = 75 // EX_TEMPFAIL of sysexits.h

// saver acts on the "save" and "wait" lines of one program. While the program runs, only the goroutine that reads
// the progress pipe uses the saver. Call outcome after that goroutine has ended.
type saver struct {
	ctx  context.Context // the context of the attempt
	job  *queue.Info
	stop func(cause error) // sends SIGTERM to the program

	saved  jobdata.Saved   // the job's values and signals when the program started
	name   string          // the name under which value will be saved
	value  json.RawMessage // read but not yet saved, or nil
	wait   *waitLine       // the program's last "wait" line
	cutOff error           // the error in a last line that lacks its newline
	err    error           // the first failure; no value is saved after it
}

// waitLine is a parsed "wait" line. If the line is invalid, its fault fails the job only after exit code 75,
// because a program may write a field "wait" for another purpose.
type waitLine struct {
	name    string
	timeout time.Duration
	fault   error
}

// prepare writes the job's saved values and signals to a file, and returns the variable KELPIE_SAVED. If the job
// has values and the file cannot be written, the program must not start, because it would begin its work from zero.
func (s *saver) prepare(f *reportFiles) (env []string, err error) {
	all := s.saved.All()
	if f == noReportFiles && len(all) == 0 {
		return nil, nil
	} else if f == noReportFiles {
		return nil, errors.New("$KELPIE_SAVED cannot be made: set TMPDIR of the node to a writable folder")
	}
	var text bytes.Buffer
	encoder, path := json.NewEncoder(&text), f.dir+"/saved"
	encoder.SetEscapeHTML(false)
	if err = encoder.Encode(all); err == nil {
		err = os.WriteFile(path, text.Bytes(), 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("$KELPIE_SAVED cannot be made: %w", err)
	}
	return []string{"KELPIE_SAVED=" + path}, nil
}

// savedFields are the fields of a line that a saver reads.
type savedFields struct{ Save, Wait, Timeout json.RawMessage }

// take acts on the "save" and "wait" fields of a line, and reports whether the line had a valid one. A value is
// kept until the next flush, so that a quick series of values with the same name costs only one write to Redis.
func (s *saver) take(line savedFields) (taken bool) {
	if taken = bytes.HasPrefix(line.Save, []byte("{")); taken {
		for name, value := range input.Fields(line.Save) {
			if name != s.name { // with the same name, the new value simply replaces the pending value
				s.flush()
			}
			s.name, s.value = name, value
		}
	}
	if bytes.HasPrefix(line.Wait, []byte(`"`)) {
		s.wait = parseWait(input.Unquote(line.Wait), line.Timeout)
		return taken || s.wait.fault == nil
	}
	return taken
}

func parseWait(name string, timeout json.RawMessage) *waitLine {
	if err := jobdata.CheckName("name", name); err != nil {
		return &waitLine{fault: badLine("wait: %w", err)}
	}
	var text string
	_ = json.Unmarshal(timeout, &text) // after an error text stays empty, which Duration rejects
	d, err := input.Duration(text)
	if err != nil {
		return &waitLine{fault: badLine(`the wait for %s needs a "timeout" such as "72h"`, name)}
	}
	return &waitLine{name: name, timeout: d}
}

// badLine returns the error for an invalid line. It makes the job dead without a retry.
func badLine(format string, args ...any) error {
	return queue.Discard(fmt.Errorf("$KELPIE_PROGRESS: "+format, args...))
}

// saveLine recognizes a line that was meant as a "save" although it is not valid JSON, for example because its
// quotes are wrong. It matches an object whose first nested object is the value of a field named save.
var saveLine = regexp.MustCompile(`^\s*\{(("([^"\\]|\\.)*"|[^"{])*,)?\s*["']?save["']?\s*:\s*\{`)

// flush writes the pending value to Redis. If Save fails, or answers that the job must yield (end this run and
// resume on any worker), flush stops the program.
func (s *saver) flush() {
	value := s.value
	if s.value = nil; value == nil || s.err != nil {
		return
	}
	jobrun.RenewAtSave(s.job)
	if err := s.job.Save(s.ctx, s.name, value); err != nil {
		if s.stop(err); !errors.Is(err, jobrun.ErrMove) { // a program that yields may still save while it stops
			s.err = err
		}
	}
}

// fail stops the program because of a bad line. The values from earlier lines are still saved.
func (s *saver) fail(err error) {
	if s.flush(); s.err == nil {
		s.err = err
		s.stop(err)
	}
}

// outcome returns the result of the attempt. It starts from the program's exit (p.outcome), and also considers
// unfinished children, failed saves, bad lines and a request to wait. cause is the result of p.await.
func (s *saver) outcome(p *process, cause error) error {
	err, waits := p.outcome(cause), p.cmd.ProcessState.ExitCode() == exitWait
	hasFailed := waits && s.wait == nil
	if unfinished := p.unfinishedError(cause); unfinished != nil && !hasFailed {
		return unfinished
	}
	switch {
	case cause != nil && s.ctx.Err() != nil:
	case s.err != nil:
		return s.err
	case cause != nil:
	case s.cutOff != nil && (err == nil || waits):
		return s.cutOff
	case s.wait != nil && waits:
		return s.beginWait(*s.wait)
	case s.wait != nil && s.wait.fault == nil && err == nil:
		return queue.Discard(errors.New(`exit 0 after a line "wait": a program that waits must exit with 75`))
	}
	return err
}

// beginWait returns the error value that makes the job wait for the signal that w names.
func (s *saver) beginWait(w waitLine) error {
	if w.fault != nil {
		return w.fault
	}
	if s.saved.Signals[w.name] != nil { // otherwise the job would run again at once, in an endless loop
		return badLine("the program waits for %s, but $KELPIE_SAVED already has the outcome of that wait", w.name)
	}
	if _, err := s.job.WaitFor(s.ctx, w.name, w.timeout, nil); err != nil {
		return err
	}
	return jobrun.Wait(w.name, w.timeout) // the wait ended while the program ran, so the job runs again at once
}
