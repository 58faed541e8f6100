package store

import (
	"slices"
	"strings"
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

func TestSettlementsOfOneExchangeAreBoundedByCountAndBytes(t *testing.T) {
	small, big := &Result{claim: new(Claim)}, &Result{claim: new(Claim), tries: strings.Repeat("x", 300<<10)}
	for name, tt := range map[string]struct {
		all  []*Result
		want int
	}{
		"none fit into none":                   {nil, 0},
		"small ones by count":                  {slices.Repeat([]*Result{small}, MaxSettle+1), MaxSettle},
		"big ones by bytes":                    {slices.Repeat([]*Result{big}, 10), 3},
		"one always goes, however big it is":   {[]*Result{{claim: new(Claim), tries: strings.Repeat("x", 2<<20)}, small}, 1},
		"small ones behind big ones count too": {[]*Result{big, big, big, small, big}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Fit(tt.all); got != tt.want {
				t.Errorf("Fit = %d, want %d", got, tt.want)
			}
		})
	}
}

func TestOnlyACompletionThatNobodyMissesMayWait(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]bool{"1 k 3 5 1": true, "1 k 1 5 1": false, "1 k 3 5 1 r1000": false, "1 k 3 5 1 c": false} {
		c := newClaim(nil, "q", "n-1", "id", 1, []byte(header+"\n"), "")
		if got := c.Settle("n", nil).MayWait(); got != want || c.Released().MayWait() {
			t.Errorf("%s: %v, want %v", header, got, want)
		}
	}
}
