package jobdata

import (
	"testing"
)

func TestAVerbNamesTheStateAfterIt(t *testing.T) {
	t.Parallel()
	for verb, want := range map[Outcome]State{
		OutcomeComplete:  Completed,
		OutcomeRetry:     Delayed,
		OutcomeDead:      Dead,
		OutcomeSnooze:    Delayed,
		OutcomeRelease:   Waiting,
		OutcomeNoHandler: Delayed,
		0:                "",
	} {
		if got := verb.State(); got != want {
			t.Errorf("%v: the job is %q, want %q", verb, got, want)
		}
	}
}
