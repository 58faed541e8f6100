package store

import (
	"errors"
	"fmt"
	"strconv"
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

// The third crash shows that the first two were the job's fault too.
func TestCrashesThatCountLaterHaveTheirOwnNumbers(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]string{"3 1 1": "3 2 1", "4 2 1 1": "4 3 2 1", "1 1 1": "1 1 1", "1 3 1 1": "1 3 2 1"} {
		text := "3 3 0 3"
		for number := range strings.FieldsSeq(stored) {
			text += "\n1 " + number + ` n stalled ""`
		}
		var got []string
		for _, f := range ParseHistory(text).Failures() {
			got = append(got, strconv.Itoa(f.Attempt))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s, newest first, is read as %v, want %s", stored, got, want)
		}
	}
}
