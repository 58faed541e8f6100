package input

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// A running job can add jobs to a later step of its flow. If the handler is an external program, it writes these
// jobs as JSON, and the node must read them. A mistake in that JSON would recur in each attempt, so it ends the job
// without a retry.

// ReadAdded reads jobs from r, and records them as added by the attempt a. r may use any form and encoding of a job
// file (see Jobs). For an invalid job, the error names the line and is marked with jobrun.Discard. A failed read
// returns an ordinary error, so that the attempt can be retried.
func ReadAdded(r io.Reader, a jobrun.Attempt) error {
	for t := newWholeInput(r); ; {
		text, err := t.next()
		switch {
		case err == io.EOF:
			return nil
		case err == nil:
			err = t.locate(text, addJob(a, text))
		case errors.Is(err, ErrEndlessLine):
			return jobrun.Discard(err)
		case !errors.Is(err, ErrLongLine) && !errors.Is(err, errOpenArray):
			return err
		}
		if err != nil {
			return jobrun.Discard(fmt.Errorf("%s: %w", t.place.To(t.place), err))
		}
	}
}

func addJob(a jobrun.Attempt, text []byte) error {
	step, payload, err := flows.ParseAdded(text)
	switch {
	case err == nil:
		return jobrun.AddJob(a, step, payload)
	case len(text) > 1 && (text[0] == 0 || text[1] == 0):
		return checkText(text) // its error says that the text is UTF-16
	case len(text) > 0 && text[0] == '{' && !json.Valid(text):
		return broken(text)
	}
	return err
}
