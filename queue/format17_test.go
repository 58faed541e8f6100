package queue_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// TestDataOfFormat17OpensWhole reads what release 1.7 wrote: testdata/format-1.7.rdb has an edited
// job with the errors of two attempts, a moved job, and a move that was killed after its first step.
func TestDataOfFormat17OpensWhole(t *testing.T) {
	t.Parallel()
	c := queue.OpenSaved(t, "format-1.7.rdb")
	checkSavedEdit(t, c)
	checkSavedMoves(t, c)
	finishSavedMove(t, c)
}

func checkSavedEdit(t *testing.T, c *queue.Client) {
	r, err := c.Job(t.Context(), "mail", "edited-1")
	testkit.Check(t, err)
	if r.State != queue.Dead || r.Kind != "ok" || string(r.Payload) != `{"n":2}` {
		t.Errorf("the edited job is %+v", r)
	}
	var got []string
	for _, f := range r.Errors {
		got = append(got, f.Error)
	}
	wantLines(t, got, "exit 1: try 2", "exit 1: try 1")
}

func checkSavedMoves(t *testing.T, c *queue.Client) {
	if r, err := c.Job(t.Context(), "mail", "moved-1"); err != nil || r.State != queue.Waiting {
		t.Errorf("the moved job is %+v, %v", r, err)
	}
	if _, err := c.Job(t.Context(), "mial", "moved-1"); !errors.Is(err, queue.ErrNoJob) {
		t.Errorf("its former queue answers %v, want ErrNoJob", err)
	}
	for name, want := range map[string]int64{"mial": 0, "mail": 1} {
		if q := testkit.Must(c.Queue(t.Context(), name)); q.Waiting != want {
			t.Errorf("%d jobs wait in %s, want %d", q.Waiting, name, want)
		}
	}
	wantLines(t, unfinishedMoves(t, c),
		"halfway-1: waiting, from mial to mail",
		"halfway-2: waiting, from mial to mail",
		"halfway-3: waiting, from mial to mail")
}

func unfinishedMoves(t *testing.T, c *queue.Client) (lines []string) {
	for _, move := range testkit.Must(store.Of(c).AllTransfers(t.Context())) {
		for _, job := range move.Jobs {
			lines = append(lines, fmt.Sprintf("%s: %s, from %s to %s", job.ID, job.State, move.Source, move.Target))
		}
	}
	return lines
}

func finishSavedMove(t *testing.T, c *queue.Client) {
	for _, err := range c.EditAll(t.Context(), "mial", queue.Waiting, queue.Filter{}, queue.Edit{Queue: "mail"}) {
		testkit.Check(t, err)
	}
	wantLines(t, unfinishedMoves(t, c))

	reply, err := testkit.Must(jobrun.NewSession(store.Of(c), "new-1")).Fetch(t.Context(), "mail", jobrun.Fetch{Want: 10})
	testkit.Check(t, err)
	var got []string
	for _, claim := range reply.Claims {
		got = append(got, claim.ID)
	}
	wantLines(t, got, "moved-1", "halfway-1", "halfway-2", "halfway-3")
}
