package scheduler

import (
	"fmt"
	"testing"
)

// A step with slow calls ends after its first queues, so their order decides who waits.
func TestARareTickComesBeforeQueuesThatWereJustServed(t *testing.T) {
	w := newWorld(t)
	for i := range 20 {
		s := minutely(fmt.Sprint("often-", i))
		s.Job.Queue = s.Name
		w.set(s)
	}
	rare := minutely("rare")
	rare.Cron, rare.Job.Queue = "@every 2m", "rare"
	w.set(rare)
	w.at(1)
	w.at(2)
	w.want("runs", len(w.info("rare").Runs), 1)
	for q, at := range w.served {
		if at.Before(w.served["rare"]) {
			t.Errorf("queue %s was served before the rare one", q)
		}
	}
}
