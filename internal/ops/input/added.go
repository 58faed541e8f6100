package input

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// ReadAdded adds the jobs in r to an attempt. r has the forms and encodings of a job file. The
// error of a bad job names its line and is a Discard. That of a failed read is a plain one.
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
		return checkText(text) // it names the encoding
	case len(text) > 0 && text[0] == '{' && !json.Valid(text):
		return broken(text)
	}
	return err
}
