package errorcause

import (
	"fmt"
	"regexp"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// An operator who retries or removes all dead jobs of one cause needs a short name for that cause, because its text
// is too long to type. The name is a code of 8 characters, which is computed from the job's kind and the Text of
// its error.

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
