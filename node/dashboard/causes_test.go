package dashboard_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func TestDeadProgramsAreGroupedByTheEndOfTheirOutput(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for i, end := range []string{"quota exceeded", "connection refused", "Traceback (most recent call last):\nHTTPError: HTTP Error 503: ", "Traceback (most recent call last):\nHTTPError: HTTP Error 404: "} {
		c.addJobs(3+i, "fail", "exit 1: starting sync of ada\n"+end, queue.JobOptions{})
		c.addJobs(1, "fail", "exit 1: starting sync of bob\n"+end, queue.JobOptions{})
	}
	c.until("/dead", "22 dead jobs, 4 causes", "exit 1: quota exceeded", "HTTP Error 503", "HTTP Error 404")
	c.until("/", "4 jobs of kind fail died in default: “exit 1: quota exceeded”", "6 jobs of kind fail died", "HTTP Error 503")
	c.until("/dead?error=QUOTA", "4 dead jobs, 1 cause", "4 in the last hour")
	c.until("/dead?error=503", "6 dead jobs, 1 cause")
	c.until("/dead?error=nowhere", "No dead job matches")
	c.until("/find?q=503", "1 result", "6 dead jobs in default")

	// No cause has the name of the user, so only the whole errors tell.
	c.until("/find?q=of+bob", "4 results", "1 dead job in default", "error=of&#43;bob")
	c.as("mail").get("/find?q=of+bob").without("dead job in")
	p := c.until("/dead?error=of+bob", "4 dead jobs, 4 causes").without("in the last hour")
	c.post(p.button("Remove"), "all", "yes").want(200, "Remove 1 job?", "of bob").confirm()
	c.awaitJobs("default", queue.Dead, 21)
}

func TestTheDeadPageCountsWhatItsFilterSelects(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	old := c.addJobs(3, "fail", "disk 7 is full", queue.JobOptions{})
	c.awaitJobs("default", queue.Dead, 3)
	for _, id := range old {
		check(t, store.Of(c.jobs).Redis.ZIncrBy(t.Context(), store.Of(c.jobs).Keys.Of("default", "dead"), -3600_000, id).Err())
	}
	c.addJobs(2, "fail", "disk 8 is full", queue.JobOptions{})
	c.until("/dead", "5 dead jobs, 1 cause")
	c.until("/dead?error="+url.QueryEscape("disk # is"), "5 dead jobs, 1 cause")
	p := c.until("/dead?since=10m", "2 dead jobs, 1 cause", "Retry 2")
	c.post(p.button("Remove"), "all", "yes").want(200, "Remove 2 jobs?")
}

func TestThePagesOfAFlowShowTheCause(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for i, text := range []string{
		"exit 1: starting\n" + strings.Repeat("copying a file\n", 200) + "quota exceeded",
		strings.Repeat("sync the order: ", 40) + "quota exceeded",
	} {
		id := fmt.Sprint("f", i)
		c.awaitEnd(c.startFlow(id, flowStep{"sync", "", "fail", text, 1}))
		for _, address := range []string{"/flows/" + id, "/flows/" + id + "/steps/sync"} {
			c.until(address, "quota exceeded</summary>")
		}
	}
}
