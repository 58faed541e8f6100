package node

import (
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual/redisclock"
	"github.com/kelpiehq/kelpie/queue"
)

// The nodes live through each heartbeat of the 20 minutes.
func TestAJobOfTwentyMinutesRunsOnce(t *testing.T) {
	t.Parallel()
	testkit.Slow(t)
	virtual.Only(t, func(t *testing.T) {
		const length = 20 * time.Minute
		h := newTestCluster(t)
		h.trio(order{})
		id := h.do(work{Sleep: length}, queue.JobOptions{Timeout: time.Hour})
		pass(length + time.Second)
		starts, ends := h.ledger.starts(id), h.ledger.ends(id)
		if len(starts) != 1 || len(ends) != 1 || ends[0].at.Sub(starts[0].at) != length || h.completed() != 1 {
			t.Errorf("%d completed, want one run of %v:\n%s", h.completed(), length, h.ledger)
		}
	})
}

// Three nodes live 15 s of every six hours. For the rest only the clock of Redis moves, since idle
// nodes call it too often to live whole days. Each day the sweeper is killed.
func TestThreeDaysWithASchedule(t *testing.T) {
	t.Parallel()
	testkit.Slow(t)
	virtual.Only(t, func(t *testing.T) {
		const lived, day = 15 * time.Second, 24 * time.Hour
		h := newTestCluster(t)
		nodes := h.trio(order{})
		job := queue.Request{Kind: "work", Payload: []byte("{}"), JobOptions: queue.JobOptions{Retention: day - time.Minute}}
		testkit.Check(t, h.client.SetSchedule(t.Context(), queue.Schedule{Name: "report", Cron: "0 */6 * * *", Job: job}))
		late := h.do(work{}, queue.JobOptions{Delay: 2 * day})
		kept := h.do(work{}, queue.JobOptions{Retention: day})
		pass(lived)
		for hour := 6; hour <= 72; hour += 6 {
			if hour%24 == 12 {
				victim := h.sweeperAmong(nodes)
				victim.kill()
				nodes = append([]*child{h.spawn(order{Name: victim.name})}, nodes...)
			}
			redisclock.Jump(6*time.Hour - lived)
			pass(lived)
			if ran := len(h.ledger.starts(late)) == 1; ran != (hour >= 48) {
				t.Fatalf("hour %d: the job with a delay of 48 hours has run: %v", hour, ran)
			}
			if _, err := h.client.Job(t.Context(), "default", kept); hour != 24 && errors.Is(err, queue.ErrNoJob) != (hour > 24) {
				t.Fatalf("hour %d: the job that is kept for 24 hours: %v", hour, err)
			}
		}
		stored := h.rdb.HLen(t.Context(), h.prefix+":{default}:jobs").Val()
		if runs := len(h.ledger.of("start", "", "")); runs != 12+2 || stored < 4 || stored > 5 {
			t.Errorf("%d runs and %d stored jobs, want 14 and those of one day", runs, stored)
		}
	})
}
