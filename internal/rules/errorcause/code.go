package errorcause

import (
	"fmt"
	"regexp"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Of returns the values that DeadGroup.Cause and DeadGroup.Error have for a job with this kind and this last
// error.
func Of(kind, lastError string) (code, text string) {
	text = Text(lastError)
	return jobdata.CauseCode(kind, text), text
}

var codeForm = regexp.MustCompile(`^[a-z2-7]{8}$`)

// CheckCode returns ErrBadInput unless s has the form of a DeadGroup.Cause, which is a code of 8 letters and
// digits.
func CheckCode(s string) error {
	if !codeForm.MatchString(s) {
		return fmt.Errorf("cause %q: must be a code of 8 letters and digits, as DeadGroups returns them%w", jobdata.Shorten(s, 40), jobdata.BadInput)
	}
	return nil
}
