package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAnAttemptHistoryKeepsSnoozesAndStarts(t *testing.T) {
	c := &Claim{Info: Info{Attempt: 1, MaxAttempts: 3}}
	end := func(second int64, err error) string {
		c.Fence = second * 1e6
		tries := strings.Replace(c.Settle("n1", err).tries, "@", fmt.Sprint(1000*second+7), 1)
		c.tries = ParseHistory(tries)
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
