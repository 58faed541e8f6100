package dashboard_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func TestOneRowStandsForALineOnAllHosts(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for n := range 22 {
		line := queue.Schedule{Name: fmt.Sprint("backup.h", n), Cron: "@yearly", Expect: queue.ExpectAuto, Job: queue.Request{Kind: "backup", Payload: []byte(`"dump <shop>"`)}}
		line.Job.Queue, line.Job.MaxAttempts = fmt.Sprint("kelpie.cron.h", n), 1
		check(t, s.jobs.SetSchedule(t.Context(), line))
	}
	const name = "kelpie.cron.h9"
	id, session := must(s.jobs.RunSchedule(t.Context(), "backup.h9")), must(jobrun.NewSession(store.Of(s.jobs), "agent-1"))
	claim := must(session.Fetch(t.Context(), name, jobrun.Fetch{Want: 1})).Claims[0]
	write := store.OutputWrite{ID: id, Token: claim.Token()}
	write.Text = []byte("the password")
	must(store.Of(s.jobs).WriteOutput(t.Context(), name, []store.OutputWrite{write}))
	must(session.Fetch(t.Context(), name, jobrun.Fetch{Settle: []*jobrun.Result{claim.Settle("a", errors.New("exit 1"))}}))

	c := s.start("a")
	c.until("/schedules", "1 of 1 needs you", "backup failed on h9", "On 22 hosts, of which 1 needs you", "All 22 hosts").without("Run now")
	c.until("/schedules?q=backup", "backup.h21", "Run now").without("On 22 hosts")
	c.get("/schedules").want(http.StatusOK, "dump &lt;shop&gt;")
	c.as("read").get("/schedules").want(http.StatusOK).without("shop")
	job := "/queues/" + name + "/jobs/" + id
	c.get(job).want(http.StatusOK, "the password")
	c.as("read").get(job).want(http.StatusOK, "You need the role payload").without("the password")
	c.as("read").get(job+"/output").want(http.StatusForbidden, "role payload")
}
