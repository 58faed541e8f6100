package jobrun

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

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

func FuzzTheDelayOfAJobWithoutAHandlerIsBounded(f *testing.F) {
	for _, s := range []string{"", "0 0 3 0", "0 0 64 0", "-1 -2 -3 -4", "0 0 999999999999999999999 1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		c := newClaim(&store.Store{}, "mail", "n-1", "j", 1, []byte("1 k 3 5 1\n"), s)
		if d := c.Unserved().Delay; d < time.Second || d > time.Minute {
			t.Errorf("unserved for %v", d)
		}
	})
}

func TestAnAttemptHistoryKeepsSnoozesAndStarts(t *testing.T) {
	c := &Claim{Info: Info{Attempt: 1, MaxAttempts: 3}}
	end := func(second int64, err error) string {
		c.Fence = second * 1e6
		tries := strings.Replace(c.Settle("n1", err).tries, "@", fmt.Sprint(1000*second+7), 1)
		c.tries = jobdata.ParseHistory(tries)
		return tries
	}
	for i, want := range []string{"0 0 0100 0", "0 0 00100 0", "0 0 00100 0"} {
		if got := end(100+int64(i), Snooze(time.Second)); got != want {
			t.Errorf("snooze %d: got %q, want %q", i+1, got, want)
		}
	}
	c.SetSpan("00-ab")
	if got := end(200, errors.New("no")); got != "1 0 0 1\n200007 1 n1;00-ab;200000 failed \"no\"" {
		t.Errorf("got %q", got)
	}
	if c.PreviousSpan() != "00-ab" || c.tries.Failures()[0].Node != "n1" || c.tries.Starts()[200007].Unix() != 200 {
		t.Errorf("read %q, %+v and %v", c.PreviousSpan(), c.tries.Failures(), c.tries.Starts())
	}
}
