package dashboard_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// put enqueues n jobs and returns the id of the last.
func (s *site) put(n int, name, kind, payload string) (id string) {
	for range n {
		id = must(s.jobs.Enqueue(s.t.Context(), queue.Request{Kind: kind, Payload: []byte(payload), JobOptions: queue.JobOptions{Queue: name}}))
	}
	return id
}

func (s *site) putSchedule(name, queueName string) {
	job := queue.Request{Kind: "echo", Payload: []byte("<b>private"), JobOptions: queue.JobOptions{Queue: queueName}}
	check(s.t, s.jobs.SetSchedule(s.t.Context(), queue.Schedule{Name: name, Cron: "@every 1000h", Job: job}))
}

var clusterPages = []string{"/", "/?range=week", "/needs", "/queues", "/nodes", "/flows", "/schedules", "/audit"}

func TestEmptyPagesAndAnOutage(t *testing.T) {
	t.Parallel()
	c := siteOn(t, redistest.Dedicated(t)).withoutNode()
	c.until("/", "There are no queues yet", "No history for the last hour")
	c.until("/schedules", "There are no schedules")
	c.until("/nodes", "No node takes jobs")
	c.get("/queues/mail").want(404, "mail")
	c.get("/queues/a%20b").want(400, "a b")
	c.redis.Kill()
	for _, address := range clusterPages {
		c.until(address, "Redis cannot be read.").want(200)
	}
}

func TestTheOverviewNamesAndSilencesProblems(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.put(2, "mail", "echo", "")
	c.put(10, "default", "fail", "<i>broken \u202e")
	c.until("/", "Nobody can run the jobs in mail", "10 jobs of kind fail died", "Retry 10", "&lt;i&gt;broken").without("\u202e")
	c.as("read").until("/", "Nobody can run").without("formaction")
	ask := c.post("/silence?key=unserved:mail")
	ask.confirm("for", "soon").want(400, `"soon"`)
	ask.confirm("for", "2h").want(200, "Silenced unserved:mail.")
	c.until("/", "1 silenced problem").without("Nobody can run", "Silenced unserved")
	c.until("/needs", "Silenced by all")
	c.post("/unsilence?key=unserved:mail").want(200)
	c.until("/", "Nobody can run")
}

// The page acts on a snapshot, which can still show a silence that has ended.
func TestEndingASilenceThatHasJustEndedSucceeds(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.put(2, "mail", "echo", "")
	c.until("/", "Nobody can run")
	c.post("/silence?key=unserved:mail").confirm("for", "2h").want(200)
	c.until("/", "1 silenced problem")
	other := admin.Operator{Client: c.jobs, Recorded: func([]store.AuditEntry, error) {}}
	if !must(other.Unsilence(t.Context(), "mail", "unserved:mail")) {
		t.Fatal("the problem was not silenced")
	}
	c.post("/unsilence?key=unserved:mail").want(200)
}

func TestALossOfDataShowsUntilItIsSilenced(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	check(t, store.Of(c.jobs).RecordLoss(t.Context(), store.Loss{Back: 40 * time.Second}, time.Now()))
	c.until("/", "Redis has lost data", "It went back by about 40 seconds.", "restore a backup")
	c.post("/silence?key="+must(store.Of(c.jobs).Losses(t.Context()))[0].Key()).confirm("for", "1h").want(200)
	c.until("/", "1 silenced problem").without("Redis has lost data")
}

func TestActionsOnAQueue(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	id := c.put(1, "mail", "echo", "")
	ask := c.post("/queues/mail/pause", "back", "/queues/mail")
	if must(c.jobs.Queue(t.Context(), "mail")).Paused {
		t.Error("the question paused the queue")
	}
	ask.confirm().want(200, "Paused queue mail.", "<h1>mail")
	c.until("/queues", "paused by all since")
	c.post("/queues/mail/limit").confirm("limit", "-1").want(400, "from 0 to")
	c.post("/queues/mail/limit").confirm("limit", "7").want(200)
	c.post("/queues/mail/resume").confirm().want(200)
	c.until("/queues/mail", "Active 0 of 7", "/queues/mail/pause", "echo no node runs it – 0 0 – 100 %")
	c.post("/queues/mail/remove").confirm().want(409)
	must(c.jobs.Remove(t.Context(), "mail", id, false))
	c.post("/queues/mail/remove").confirm().want(200, "Removed queue mail.")
	c.until("/audit", "all removed queue mail", "all resumed queue mail", "limits of queue mail limit 7")
	c.until("/audit?q=PAUSE", "all paused queue mail").without("resumed")
}

func TestQueuesArePagedSortedAndFound(t *testing.T) {
	t.Parallel()
	c := newSite(t).withoutNode()
	for i := range 105 {
		check(t, store.Of(c.jobs).Register(t.Context(), fmt.Sprintf("q%03d", i)))
	}
	id := c.put(1, "q104", "echo", "")
	c.until("/queues", "105 queues, 1 with trouble", "Dead q104 not served", "1 to 100 of 105")
	c.until("/queues?sort=name&page=9", "101 to 105", "Dead q100").without("q099")
	c.until("/find?q=Q10", "5 results")
	c.until("/find?q=q007", "<h1>q007")
	if got := c.get("/find?q=" + id).address; got != "/queues/q104/jobs/"+id {
		t.Errorf("the search for a job opened %s", got)
	}
}

func TestHistoryInTheZoneOfTheBrowser(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.put(1, "mail", "echo", "")
	at, st := time.Now().Add(-10*time.Minute), store.Of(s.jobs)
	field := func(t time.Time) string { return fmt.Sprint(t.Unix()/60, " completed") }
	check(t, st.Redis.HSet(t.Context(), st.Keys.Of("mail", "minutes"), field(at), 1200, field(at.Add(-3*time.Hour)), 34).Err())
	c := s.withoutNode()
	c.until("/queues/mail", "No history for the last hour")
	check(t, historystore.Of(st).Fold(t.Context(), []string{"mail"}, time.Now()))
	c.until("/?range=day", "Completed 1,234")
	c.until("/queues/mail", "Completed 1,200", "count full minutes, up to")
	redistest.Eventually(t, "the chart has the time of Kolkata", func() bool {
		return c.get("/queues/mail", "Cookie", "kelpie-zone=Asia/Kolkata").has(at.UTC().Add(330*time.Minute).Format("15:04") + ": 0 enqueued, 1,200 completed")
	})
	c.get("/", "Cookie", "kelpie-zone=Nowhere").want(200, "Times are in UTC")
}

func TestActionsOnASchedule(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.putSchedule("digest", "mail")
	c.until("/", "digest starts echo in mail")
	c.until("/schedules/digest", "&lt;b&gt;private")
	c.as("operate").until("/schedules/digest", "<h1>digest").without("private")
	c.post("/schedules/digest/run").confirm()
	c.until("/schedules/digest", "/queues/mail/jobs/")
	c.post("/schedules/digest/pause").confirm()
	c.until("/schedules", "/schedules/digest/resume")
	c.post("/schedules/digest/resume")
	c.until("/schedules", "/schedules/digest/pause")
	c.post("/schedules/digest/remove").confirm()
	redistest.Eventually(t, "the schedule is gone", func() bool { return c.get("/schedules/digest").status == 404 })
	c.until("/audit", "ran schedule digest", "removed schedule digest")
}

func TestASyncedScheduleShowsItsApp(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	d := must(queuecontrol.Private.Definition(queue.Schedule{Name: "digest", Cron: "@yearly", Job: queue.Request{Kind: "echo"}}))
	must(scheduler.Sync{App: "shop", Revision: "42", Schedules: []schedulestore.ScheduleDefinition{d}}.Apply(t.Context(), store.Of(c.jobs)))
	c.until("/schedules/digest", `<dt>App</dt><dd>shop <span class="soft">42<`)
	c.post("/schedules/digest/remove").want(200, "The next sync of app shop brings it back")
}

func TestADeadRunShowsOnAllPagesOfItsSchedule(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	check(t, c.jobs.SetSchedule(t.Context(), queue.Schedule{Name: "backup", Cron: "@every 1000h", Job: queue.Request{Kind: "fail"}}))
	must(c.jobs.RunSchedule(t.Context(), "backup"))
	const title = "The last run of schedule backup is dead."
	c.until("/", title, `href="/schedules/backup">Show schedule`)
	c.until("/schedules", title, "backup needs you")
	c.until("/schedules/backup", title, "Show run")
	for _, address := range []string{"/v1/schedules", "/v1/schedules/backup"} {
		c.get(address).want(200, `"problem":"`+title)
	}
	for _, address := range []string{"/", "/schedules", "/v1/schedules"} {
		c.as("mail").get(address).want(200).without("backup")
	}
	c.post("/silence?key=schedule:backup").confirm("for", "1h")
	c.until("/needs", "Silenced by")
	c.get("/schedules").without(title)
}

func TestAJobThatCrashedNodesIsShownAndItsRetryWarns(t *testing.T) {
	t.Parallel()
	c, ctx := newSite(t).start("n1"), t.Context()
	id := must(c.jobs.Enqueue(ctx, queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: "mail", MaxAttempts: 2}}))
	for _, name := range []string{"vm8", "vm10"} {
		s, held := store.Of(c.jobs), map[string][]string{"mail": {id}}
		must(must(jobrun.NewSession(s, name+"-a")).Fetch(ctx, "mail", jobrun.Fetch{Want: 1}))
		must(sweepstore.Of(s).ReclaimBlaming(ctx, s.Culprit(ctx, held), "mail", 1<<52, name+"-a", name, []string{id}))
	}
	const crashed = " probably crashed vm8 and vm10."
	c.until("/", "This job"+crashed, `class="button main" href="/queues/mail/jobs/`+id+`">Show job`).without("Retry 1")
	c.until("/dead", "This job"+crashed)
	c.until("/queues/mail/jobs/"+id, "This job"+crashed)
	c.post("/jobs/retry?queue=mail&all=1").want(200, "Job "+id+crashed)
	c.post("/jobs/retry", "job", "mail/"+id).want(200, "Job "+id+crashed).confirm().want(200, "Retried 1 job")
}

func TestNoPageShowsAHiddenQueue(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	id := c.put(1, "secret", "echo", "")
	c.putSchedule("secret-plan", "secret")
	c.post("/queues/secret/limit").confirm("limit", "1")
	c.until("/", "jobs in secret", "secret-plan", "limits of queue secret")
	c = c.as("mail")
	for _, address := range append(clusterPages, "/find?q=sec", "/find?q="+id) {
		c.get(address).want(200).without("secret")
	}
	c.get("/queues/secret").want(403)
	c.post("/queues/secret/pause").want(403)
	c.post("/schedules/secret-plan/run").want(404)
	c.post("/silence?key=unserved:secret").want(404)
}

func TestPagesShowNoZerosBeforeTheFirstCount(t *testing.T) {
	t.Parallel()
	c := siteOn(t, redistest.Dedicated(t)).withoutNode()
	c.redis.Kill()
	c.until("/", "Waiting now – still counting", "The numbers appear")
	c.until("/queues", "still being counted").without("0 waiting")
}

func TestPagesNameThePullWorkers(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("vm1")
	id := must(c.jobs.Enqueue(t.Context(), queue.Request{Kind: "thumb", JobOptions: queue.JobOptions{Queue: "thumbs"}}))
	redistest.Eventually(t, "the worker has the job", func() bool {
		poll := must(http.NewRequest("POST", c.url+"/v1/lease", strings.NewReader(`{"queues":["thumbs"],"lease":"1h","worker":"web-1:4711"}`)))
		poll.Header.Set("Authorization", "Bearer "+c.token)
		poll.Header.Set("Kelpie-Slots", "3")
		check(t, must(c.http.Do(poll)).Body.Close())
		return must(c.jobs.Job(t.Context(), "thumbs", id)).Worker != ""
	})
	c.until("/queues/thumbs", "Pull workers", "web-1:4711", "1 leased")
	c.until("/nodes", "web-1:4711 web-1 1 of 3", "ago thumbs all")
	c.until("/", "1 node is running, and 1 pull worker with 1 of 3 slots busy.")
	c.until("/jobs?state=active", "on web-1:4711")
	c.until("/queues/thumbs/jobs/"+id, "active on web-1:4711")
}
