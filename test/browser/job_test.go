package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/queue"
)

func TestSingleJob(t *testing.T) {
	b := start(t, belowPath, false)
	b.run("kept after a repair", seeWhetherARepairHasWorked)
	b.run("only JSON replaces JSON", damageAPayload)
	b.run("failed retry", saveAndRetryInVain)
	b.run("output stays", followOutputPastItsEnd)
	b.run("progress", watchProgress)
	b.run("attempts", readAttemptsAfterARetry)
	b.run("pull worker", seeWhichWorkerRan)
	b.run("flow", repairAJobOfAFlow)
	b.run("schedule", lookAtDeadRuns)
}

var errNoRoute = errors.New("no route to host")

// runNext runs the next job of a queue with a handler, as a node would.
func (b browser) runNext(name string, h jobrun.Handler) {
	ctx, session := b.t.Context(), must(jobrun.NewSession(b.store, fmt.Sprintf("db1-%x", time.Now().UnixNano())))
	c := must(session.Fetch(ctx, name, jobrun.Fetch{Want: 1})).Claims[0]
	c.Run(ctx, h, func(err error) {
		must(session.Fetch(ctx, name, jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("db1", err)}, Bye: true}))
	})
}

func succeed(context.Context, *jobrun.Claim) error { return nil }

// addDead stores a dead job with a JSON payload, and returns the address of its page.
func (b browser) addDead(o queue.JobOptions) (id, page string) {
	id = must(b.jobs.Enqueue(b.t.Context(), queue.Request{Kind: "sync", Payload: []byte(`{"to":"ada"}`), JobOptions: o}))
	b.fail(b.t, o.Queue, queue.Discard(errNoRoute))
	return id, "/queues/" + o.Queue + "/jobs/" + id
}

// lacks fails if the page has a button or a link with this label among its actions.
func (b browser) lacks(label string) {
	b.t.Helper()
	if strings.Contains(eval[string](b, `[...document.querySelectorAll("main .acts")].map(e => e.innerText).join("\n")`), label) {
		b.t.Errorf("the page offers %q", label)
	}
}

func seeWhetherARepairHasWorked(b browser) {
	_, page := b.addDead(queue.JobOptions{Queue: "retried"})
	b.begin(page, "/jobs/retry")
	b.notice("Retried")
	b.runNext("retried", succeed)
	b.see("1: completed on db1", `"ada"`)

	_, page = b.addDead(queue.JobOptions{Queue: "edited"})
	b.open(page + "/edit")
	b.fill("[name=to]", "edited-and-moved")
	b.click("button", "Save and retry")
	b.notice("Edited and retried the job.")
	b.runNext("edited-and-moved", succeed)
	b.see("1: completed on db1")
}

func damageAPayload(b browser) {
	id, page := b.addDead(queue.JobOptions{Queue: "damaged"})
	for _, tt := range []struct{ text, button, why string }{
		{`"to":"ada"}`, "Save and retry", "invalid character ':'"}, {"", "Only save", "it is empty"}, {`{"to":"ada"`, "Enqueue as a copy", "unexpected end"},
	} {
		b.open(page + "/edit")
		b.fill("textarea", tt.text)
		b.click("button", tt.button)
		b.see("the new one is not JSON: " + tt.why)
		b.until(`document.querySelector("textarea[aria-invalid]").value == %s && !document.querySelector("[name=not_json]")`, tt.text)
		b.expectError("status of 400")
	}
	b.inspect("job-edit-not-json")
	if q := b.queue("damaged"); b.payload("damaged", id) != `{"to":"ada"}` || q.Waiting != 0 {
		b.t.Errorf("the payload is %q, and %d jobs wait", b.payload("damaged", id), q.Waiting)
	}
	for _, field := range []string{"kind", "to"} {
		b.open(page + "/edit")
		b.fill("#job-form [name="+field+"]", "a b")
		b.click("button", "Only save")
		b.until(`document.querySelector("[aria-invalid]").name == %s`, field)
		b.expectError("status of 400")
	}
}

func saveAndRetryInVain(b browser) {
	saveAndRetry := func(advice string) {
		b.fill("textarea", `{"to":"bob"}`)
		b.click("button", "Save and retry")
		b.until(`document.querySelector("#warning").textContent.includes(%s)`, advice)
		b.see("Edited the job, but its retry has failed.")
	}
	_, page := b.addDead(queue.JobOptions{Queue: "held", Unique: "ada"})
	b.enqueue("sync", "", queue.JobOptions{Queue: "held", Unique: "ada"})
	b.open(page + "/edit")
	saveAndRetry("when the job that holds its unique key has ended")

	// The job expires while its form is open.
	id, page := b.addDead(queue.JobOptions{Queue: "late", Expires: time.Hour})
	b.open(page + "/edit")
	ctx, key := b.t.Context(), b.store.Key("late", "jobs")
	check(b.t, b.store.Redis.HSet(ctx, key, id, strings.Replace(b.store.Redis.HGet(ctx, key, id).Val(), " x3600000", " x1", 1)).Err())
	saveAndRetry("enqueue a copy")
	b.see("It cannot be retried, because it expired")
	b.lacks("etry")
	b.inspect("job-expired")
	b.open(page + "/edit")
	b.see("It has expired, so it cannot be retried.")
	b.lacks("Save and retry")
}

// followOutputPastItsEnd deletes from Redis what the sweeper deletes a minute after the end of a job.
func followOutputPastItsEnd(b browser) {
	for _, tt := range []struct{ id, deleted, then string }{{"", "jobs", "This job has ended"}, {"chosen", "output", "Only its id stays taken"}} {
		id := must(b.jobs.Enqueue(b.t.Context(), queue.Request{Kind: "script", JobOptions: queue.JobOptions{Queue: "followed", ID: tt.id}}))
		b.runNext("followed", func(_ context.Context, c *jobrun.Claim) error {
			b.open("/queues/followed/jobs/" + id)
			fmt.Fprintln(c.Output(), "first line")
			b.see("first line")
			fmt.Fprintln(c.Output(), "last line")
			return nil
		})
		b.see("last line", "of the last attempt")
		check(b.t, b.store.Redis.HDel(b.t.Context(), b.store.Key("followed", tt.deleted), id).Err())
		b.until(`fetch(location.href, {headers: {"Kelpie-Part": ""}}).then(a => a.text()).then(t => { window.isDeleted = !t.includes("last line") }) && window.isDeleted`)
		// A refresh of the page removes the mark.
		for range 2 {
			eval[string](b, `document.querySelector("#job").dataset.mark = "old"`)
			b.until(`!document.querySelector("#job").dataset.mark`)
		}
		b.see(tt.then, "first line", "last line")
	}
}

func watchProgress(b browser) {
	const isOnFirstScreen = `document.querySelector("progress").getBoundingClientRect().bottom < 664`
	b.enqueue("import", "", queue.JobOptions{Queue: "watched", ID: "import-17", MaxAttempts: 1})
	b.runNext("watched", func(ctx context.Context, c *jobrun.Claim) error {
		fmt.Fprint(c.Output(), strings.Repeat("one more row\n", 200))
		c.Progress(0.4, "row 400")
		check(b.t, jobrun.ReportClaims(ctx, b.store, "watched", []*jobrun.Claim{c}))
		b.open("/queues/watched/jobs/import-17")
		b.see("40 %: row 400", "one more row")
		for _, width := range []int64{390, 1280} {
			b.resize(width, 664)
			b.until(isOnFirstScreen)
		}
		c.Progress(0.62, "row 620")
		return errNoRoute
	})
	b.see("It had come to 62 %: row 620")
	b.until(isOnFirstScreen)
	b.inspect("job-dead-progress")
}

func readAttemptsAfterARetry(b browser) {
	for attempts, want := range map[int]string{1: "1 retried 1", 2: "2 same 1 retried 2 same 1"} {
		name := fmt.Sprint("tried-", attempts)
		b.enqueue("sync", "", queue.JobOptions{Queue: name, ID: "a", MaxAttempts: attempts})
		for round := range 2 {
			if round > 0 {
				check(b.t, b.jobs.Retry(b.t.Context(), name, []string{"a"})[0].Err)
			}
			for range attempts {
				b.await(b.t, name, "a", queue.Waiting)
				b.fail(b.t, name, queue.RetryIn(0, errNoRoute))
			}
		}
		b.open("/queues/" + name + "/jobs/a")
		b.until(`[...document.querySelectorAll(".tries > li")].map(li => li.matches(".retried") ? "retried" :
			(li.innerText.includes("same error as above") ? "same " : "") + parseInt(li.querySelector("b").textContent)).join(" ") == %s`, want)
		if attempts > 1 {
			b.inspect("job-retried")
		}
	}
}

func seeWhichWorkerRan(b browser) {
	post := func(path, body string) (answer []struct{ Lease string }) {
		r := must(http.NewRequestWithContext(b.t.Context(), "POST", b.api+path, strings.NewReader(body)))
		r.Header.Set("Authorization", "Bearer "+b.tokens["ada"])
		response := must(http.DefaultClient.Do(r))
		defer response.Body.Close()
		check(b.t, json.NewDecoder(response.Body).Decode(&answer))
		return answer
	}
	for id, want := range map[string]string{"done": "1: completed on web-1:4711", "stopped": "cancelled while it ran on web-1:4711"} {
		b.enqueue("export.xlsx", "", queue.JobOptions{Queue: "pulled", ID: id, Retention: time.Hour})
		lease := post("/v1/lease", `{"queues":["pulled"],"worker":"web-1:4711","wait":"30s"}`)[0].Lease
		if id == "stopped" {
			must(b.jobs.Cancel(b.t.Context(), "pulled", id))
		}
		post("/v1/lease/settle", `[{"lease":"`+lease+`","outcome":"completed"}]`)
		b.open("/queues/pulled/jobs/" + id)
		b.see(want)
	}
}

func repairAJobOfAFlow(b browser) {
	b.startFlow("album-9", step("resize", bad))
	b.inRedis("the step waits", func() bool { q, _ := b.jobs.Queue(b.t.Context(), "albums"); return q.Waiting == 1 })
	b.fail(b.t, "albums", queue.Discard(errNoRoute))
	b.open("/flows/album-9/steps/resize")
	b.see("Retry the flow", "Skip failed jobs")
	b.inspect("flow-step-dead")
	b.click("td a", "resize #0")
	b.see("Its payload, kind and queue cannot be edited")
	b.click("a.button", "Change priority")
	b.until(`[...document.querySelectorAll("#job-form [readonly]")].map(e => e.name).join() == "kind,to,text"`)
	b.inspect("job-edit-of-flow")
	b.fill("[name=priority]", "7")
	b.click("button", "Only save")
	b.notice("Edited the job.")

	b.begin("/flows/album-9/steps/resize", "/retry")
	b.confirm("1 failed job runs again", "Retried flow album-9")
}

func lookAtDeadRuns(b browser) {
	ctx, last := b.t.Context(), time.Now().UTC().Add(-12*time.Hour).Truncate(time.Hour) // no tick comes during the test
	for schedule, name := range map[string]string{"backup.db1": cronqueue.Of("db1"), "digest": "digests"} {
		job := queue.Request{Kind: "backup", JobOptions: queue.JobOptions{Queue: name, MaxAttempts: 1}}
		check(b.t, b.jobs.SetSchedule(ctx, queue.Schedule{Name: schedule, Cron: fmt.Sprintf("0 %d * * *", last.Hour()), Job: job}))
		run := func(daysAgo int, err error) string {
			id := must(queuecontrol.Private.RunSchedule(ctx, b.jobs, schedule, last.AddDate(0, 0, -daysAgo), nil))
			b.runNext(name, func(context.Context, *jobrun.Claim) error { return err })
			return "/queues/" + name + "/jobs/" + id
		}
		repeated, other := run(3, errNoRoute), run(2, errNoRoute)
		run(3, nil)
		b.open(other)
		b.see("Run again")
		if strings.Contains(eval[string](b, "document.body.innerText"), "was run again") {
			b.t.Errorf("%s says that it was run again", other)
		}
		b.open(repeated)
		b.see("This tick was run again. That run is completed.")
		if cronqueue.Is(name) {
			b.see("It cannot be copied")
			b.lacks("copy")
			b.inspect("job-repeated")
			if _, err := (admin.Operator{Client: b.jobs}).CopyJob(ctx, name, path.Base(repeated), queue.Edit{}); !errors.Is(err, queue.ErrWrongState) {
				b.t.Errorf("a copy gives %v, want a refusal", err)
			}
		} else {
			b.see("Enqueue a copy")
		}
	}
}
