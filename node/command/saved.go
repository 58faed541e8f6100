package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"

	"github.com/kelpiehq/kelpie/internal/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const exitWait = 75 // EX_TEMPFAIL of sysexits.h

// saver acts on the lines "save" and "wait" of one program. The reader of the progress pipe uses
// it. After that reader has ended, outcome has the result.
type saver struct {
	ctx  context.Context // of the attempt
	job  *queue.Info
	stop func(cause error) // sends SIGTERM to the program

	saved  store.Saved     // at the start of the program
	name   string          // of value
	value  json.RawMessage // read but not yet saved, or nil
	wait   error           // the result after exit 75
	cutOff error           // the fault of a last line without a newline
	err    error           // no value is saved after it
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
func (s *saver) take(line savedFields) bool {
	if line.Save != nil && line.Save[0] != '{' {
		s.fail(badLine(`"save" must be an object such as {"page":18}, not %.100s`, line.Save))
	} else if line.Save != nil {
		for name, value := range input.Fields(line.Save) {
			if name != s.name { // else the new value replaces one that Redis need not see
				s.flush()
			}
			s.name, s.value = name, value
		}
	}
	if line.Wait == nil || line.Wait[0] != '"' {
		return line.Save != nil
	}
	var text string
	_ = json.Unmarshal(line.Timeout, &text) // "" is no duration
	name := input.Unquote(line.Wait)
	if timeout, err := input.Duration(text); err != nil {
		s.fail(badLine(`the wait for %.100q needs a "timeout" such as "72h"`, name))
	} else if s.saved.Signals[name] != nil { // the job would run again at once, for ever
		s.fail(badLine("the program waits for %q, but $KELPIE_SAVED already has the outcome of that wait", name))
	} else {
		s.wait = store.Wait(name, timeout)
	}
	return true
}

func badLine(format string, args ...any) error {
	return queue.Discard(fmt.Errorf("$KELPIE_PROGRESS: "+format, args...))
}

// savedKey finds a field for the saver in a line that cannot be parsed, also with wrong quotes.
var savedKey = regexp.MustCompile(`[{,]\s*["']?(save["']?\s*:|wait["']?\s*:\s*["'a-zA-Z])`)

// flush saves the value that was read last.
func (s *saver) flush() {
	value := s.value
	if s.value = nil; value == nil || s.err != nil {
		return
	}
	if err := s.job.Save(s.ctx, s.name, value); err != nil {
		if s.stop(err); !errors.Is(err, store.ErrMove) { // a program may still save while it stops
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
	err := p.outcome(cause)
	switch {
	case cause != nil && s.ctx.Err() != nil:
	case s.err != nil:
		return s.err
	case cause != nil:
	case s.cutOff != nil && (err == nil || p.cmd.ProcessState.ExitCode() == exitWait):
		return s.cutOff
	case s.wait != nil && err == nil:
		return queue.Discard(errors.New(`exit 0 after a line "wait": a program that waits must exit with 75`))
	case s.wait != nil && p.cmd.ProcessState.ExitCode() == exitWait:
		return s.wait
	}
	return err
}
