package browser

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func (b browser) enqueue(kind, payload string, o queue.JobOptions) {
	must(b.jobs.Enqueue(b.t.Context(), queue.Request{Kind: kind, Payload: []byte(payload), JobOptions: o}))
}

func (b browser) payload(name, id string) string {
	return string(must(b.jobs.Job(b.t.Context(), name, id)).Payload)
}

// repairMistakes corrects a wrong payload, a renamed kind and a misspelt queue, each from its problem.
func repairMistakes(b browser) {
	b.startNode(b.t, "vm7", "", "letters")
	kept := func(name, id string) queue.JobOptions {
		return queue.JobOptions{Queue: name, ID: id, Retention: time.Hour}
	}
	b.enqueue("mail.welcome", `{"to":17}`, kept("letters", "wrong"))
	b.enqueue("email.welcome", `{"to":"a@b"}`, kept("letters", "renamed"))
	b.enqueue("mail.welcome", `{"to":"a@b"}`, kept("leters", "misspelt"))

	const edit = `.needs a.main[href$="/wrong/edit"]`
	b.openWith("/needs", edit)
	b.click(edit, "Edit the payload")
	b.see("cannot be decoded")
	b.fill("textarea", `{"to":"ada@shop.example"}`)
	b.click("button", "Save and retry")
	b.see("Edited and retried the job.")

	b.begin("/needs", "/jobs/edit?all=1&kind=email.welcome")
	b.fill("#ask [name=set_kind]", "mail.welcome")
	b.confirm("Edit 1 job?", "Edited 1 job.")

	b.begin("/needs", "/jobs/move?all=1&queue=leters")
	b.fill("#ask [name=set_queue]", "letters")
	b.confirm("Move 1 job?", "Moved 1 job.")
	for _, id := range []string{"wrong", "renamed", "misspelt"} {
		b.await(b.t, "letters", id, queue.Completed)
	}
}

// runRetriesNow delivers the webhooks that wait after an outage, and leaves the planned one.
func runRetriesNow(b browser) {
	b.add(b.t, 30, "shop.notify", queue.JobOptions{Queue: "hooks"})
	b.fail(b.t, "hooks", queue.RetryIn(4*time.Hour, errors.New("connection refused")))
	b.add(b.t, 1, "shop.notify", queue.JobOptions{Queue: "hooks", Delay: time.Hour})
	b.startNode(b.t, "vm8", "", "hooks")
	b.openWith("/jobs?queue=hooks&state=delayed&wait=yes", "tbody tr")
	b.click(".delays a", "Retries")
	b.see("30 jobs.")
	b.click("[name=all]", "")
	b.click("button", "Run now")
	b.confirm("Run 30 jobs now?", "Rescheduled 30 jobs.")
	b.inRedis("only the retries have run", func() bool { q := b.queue("hooks"); return q.Totals.Completed == 30 && q.Delayed == 1 })
}

// keepPayloadBytes adds a space to payloads that a browser could change.
func keepPayloadBytes(b browser) {
	for i, payload := range []string{
		"\ufeff</textarea><b>&amp; \u202e\x1b\u0085\u2028\uffff", "\r\na\r\n\r\nb\r\n", "\n\na\n", `{"id":9007199254740993,  "x":1.10}`,
	} {
		id := fmt.Sprint("bytes-", i)
		b.enqueue("csv", payload, queue.JobOptions{Queue: "parked", ID: id, Delay: time.Hour})
		b.open("/queues/parked/jobs/" + id + "/edit")
		eval[string](b, `document.querySelector("textarea").value += " "`)
		b.click("button", "Save")
		b.see("Edited the job.")
		if got := b.payload("parked", id); got != payload+" " {
			b.t.Errorf("the payload is %q, want %q", got, payload+" ")
		}
	}
}

// typeJSON sees the check of JSON, and that a refusal keeps the input.
func typeJSON(b browser) {
	b.enqueue("csv", "", queue.JobOptions{Queue: "parked", ID: "typed", Delay: time.Hour})
	b.open("/queues/parked/jobs/typed/edit")
	b.fill("textarea", "")
	b.press(`{"a":1`)
	b.see("Not valid JSON")
	b.press("}")
	b.see("Valid JSON.")
	must(b.jobs.Edit(b.t.Context(), "parked", "typed", queue.Edit{Payload: []byte("theirs")}))
	b.click("button", "Save")
	b.see("The job has changed meanwhile.", "theirs", "Valid JSON.")
	b.expectError("status of 409")
	b.inspect("job-edit-refused")
	b.click("button", "Save")
	b.see("Edited the job.")
	if got := b.payload("parked", "typed"); got != `{"a":1}` {
		b.t.Errorf("the payload is %q", got)
	}
}

// lookAtFirstScreens checks what a user sees without scrolling.
func lookAtFirstScreens(b browser) {
	within := func(selector string, px int) {
		b.t.Helper()
		if end := eval[float64](b, "document.querySelector(`"+selector+"`).getBoundingClientRect().bottom + scrollY"); end > float64(px) {
			b.t.Errorf("%s ends at %.0f px, want at most %d", selector, end, px)
		}
	}
	b.resize(390, 664)
	b.openWith("/jobs?state=delayed&wait=yes", "tbody tr")
	within("tbody tr", 664)
	b.click(".unfold", "Filter")
	b.fill(".filter [name=kind]", "mail.send")

	b.resize(1280, 800)
	b.openWith("/queues/webhooks/jobs/order-48213", "#payload")
	within(".first", 800)
	b.openWith("/", ".hour")
	within(".hour", 800)
	for i := range 10 {
		b.add(b.t, 1, "mail.send", queue.JobOptions{Queue: fmt.Sprint(strings.Repeat("misspelt-", 5), i)})
	}
	b.until(`parseInt(document.querySelector("h1").textContent) >= 10`)
	within(".hour", 800)
	b.inspect("overview-many")
}
