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

const exitWait = 75 // EX_TEMPFAIL of sysexits.h

// saver acts on the lines "save" and "wait" of one program. The reader of the progress pipe uses
// it. After that reader has ended, outcome has the result.
type saver struct {
	ctx  context.Context // of the attempt
	job  *queue.Info
	stop func(cause error) // sends SIGTERM to the program

	saved  jobdata.Saved   // at the start of the program
	name   string          // of value
	value  json.RawMessage // read but not yet saved, or nil
	wait   *waitLine       // the last one
	cutOff error           // the fault of a last line without a newline
	err    error           // no value is saved after it
}

// waitLine is a line "wait". One with a fault counts only after exit 75: a program may write it for
// another reason.
type waitLine struct {
	name    string
	timeout time.Duration
	fault   error
}

// prepare writes the values and signals of the job to a file, and returns its variable. Without
// that file a program with values must not start, since it would begin from zero.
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

// take acts on a line, and reports whether it was one for the saver.
func (s *saver) take(line savedFields) (taken bool) {
	if taken = bytes.HasPrefix(line.Save, []byte("{")); taken {
		for name, value := range input.Fields(line.Save) {
			if name != s.name { // else the new value replaces one that Redis need not see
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
	_ = json.Unmarshal(timeout, &text) // "" is no duration
	d, err := input.Duration(text)
	if err != nil {
		return &waitLine{fault: badLine(`the wait for %s needs a "timeout" such as "72h"`, name)}
	}
	return &waitLine{name: name, timeout: d}
}

func badLine(format string, args ...any) error {
	return queue.Discard(fmt.Errorf("$KELPIE_PROGRESS: "+format, args...))
}

// saveLine finds a line "save" that cannot be parsed, also one with wrong quotes: an object with a
// field save, whose value is the first object in it.
var saveLine = regexp.MustCompile(`^\s*\{(("([^"\\]|\\.)*"|[^"{])*,)?\s*["']?save["']?\s*:\s*\{`)

// flush saves the value that was read last.
func (s *saver) flush() {
	value := s.value
	if s.value = nil; value == nil || s.err != nil {
		return
	}
	jobrun.RenewAtSave(s.job)
	if err := s.job.Save(s.ctx, s.name, value); err != nil {
		if s.stop(err); !errors.Is(err, jobrun.ErrMove) { // a program may still save while it stops
			s.err = err
		}
	}
}

// fail stops the program because of a bad line. The lines before it count.
func (s *saver) fail(err error) {
	if s.flush(); s.err == nil {
		s.err = err
		s.stop(err)
	}
}

// outcome is p.outcome with the effect of the lines.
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

// beginWait returns the error that makes the job wait.
func (s *saver) beginWait(w waitLine) error {
	if w.fault != nil {
		return w.fault
	}
	if s.saved.Signals[w.name] != nil { // the job would run again at once, for ever
		return badLine("the program waits for %s, but $KELPIE_SAVED already has the outcome of that wait", w.name)
	}
	if _, err := s.job.WaitFor(s.ctx, w.name, w.timeout, nil); err != nil {
		return err
	}
	return jobrun.Wait(w.name, w.timeout) // the outcome came while the program ran, so the job runs again at once
}
