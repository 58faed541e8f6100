package browser

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func TestForms(t *testing.T) {
	everywhere(t, false, func(b browser) {
		b.run("filter", removeWhatTheFilterShows)
		b.run("double-click", clickTwice)
		b.run("lost-answer", sendAgainAfterALostAnswer)
		b.run("partial", failInPart)
		b.run("wrong-value", typeWrongValues)
		b.run("copied-text", searchForCopiedText)
		if !b.mounted {
			b.run("hidden-queue", readOneQueue)
		}
	})
}

// addDeadSMS adds dead jobs to a queue that no node serves.
func (b browser) addDeadSMS(n int, why string, o queue.JobOptions) []string {
	o.MaxAttempts = 1
	ids := b.add(b.t, n, "sms.send", o)
	for range (n + 99) / 100 {
		b.fail(b.t, o.Queue, errors.New(why))
	}
	return ids
}

func removeWhatTheFilterShows(b browser) {
	for _, id := range b.addDeadSMS(1176, "gateway 7 is down", queue.JobOptions{Queue: "sms"}) {
		b.backdate(b.t, "sms", id, time.Hour)
	}
	b.addDeadSMS(20, "gateway 7 is down", queue.JobOptions{Queue: "sms"})
	b.openWith("/dead?queue=sms", ".group")
	b.fill("[name=since]", "10m")
	b.click(".filter button", "Show")
	b.see("20 dead jobs in sms", "Retry 20")
	b.click("button", "Remove")
	b.see("that died in the last 10 min")
	b.confirm("Remove 20 jobs?", "Removed 20 jobs.")

	b.addDeadSMS(3, "gateway 7 is down", queue.JobOptions{Queue: "sms", Group: "acme"})
	b.open("/dead?queue=sms&group=acme")
	b.see("3 dead jobs in sms", "Retry 3")
	b.click("button", "Remove")
	b.confirm("Remove 3 jobs?", "Removed 3 jobs.")
	b.inRedis("the older jobs stay", func() bool { return b.queue("sms").Dead == 1176 })
}

// beginRetry answers all but the last click of "retry at most 5" in a new queue with 12 dead jobs.
func (b browser) beginRetry(name string) {
	b.addDeadSMS(12, "gateway 7 is down", queue.JobOptions{Queue: name})
	b.open("/dead?queue=" + name)
	b.click("button", "Retry 12")
	b.fill("#ask [name=limit]", "5")
}

// clickTwice frees the form before the second click, as if the script had failed, so that the server must notice.
func clickTwice(b browser) {
	b.beginRetry("twice")
	eval[bool](b, `(() => {
		const form = document.querySelector("#ask"), send = fetch;
		let first;
		window.fetch = (address, o) => o.method != "POST" ? send(address, o) : first ? first.then(() => send(address, o)) : (first = send(address, o), new Promise(() => {}));
		form.querySelector("button").click();
		setTimeout(() => { form.removeAttribute("aria-busy"); form.querySelector("button").click(); }, 150);
		return true;
	})()`)
	b.notice("Retried 5 jobs. The form was sent before")
	b.inRedis("5 jobs wait", func() bool { return b.queue("twice").Waiting == 5 })
}

func sendAgainAfterALostAnswer(b browser) {
	b.beginRetry("lost")
	eval[bool](b, `(send => window.fetch = async (address, o) => {
		const answer = await send(address, o);
		if (o.method != "POST") return answer;
		window.fetch = send;
		throw new TypeError("the connection was reset");
	})(fetch), true`)
	b.click("#ask button", "")
	b.until(`document.querySelector("#ask-refusal").textContent.includes("You can send the form again") && document.querySelector("[name=limit]").value == "5"`)
	b.inspect("dialog-no-answer")
	b.click("#ask button", "")
	b.notice("Retried 5 jobs. The form was sent before")
	b.inRedis("5 jobs wait", func() bool { return b.queue("lost").Waiting == 5 })
}

func failInPart(b browser) {
	ids := b.addDeadSMS(7, "gateway 7 is down", queue.JobOptions{Queue: "part"})
	b.open("/dead?queue=part")
	b.click("button", "Retry 7")
	b.see("Retry 7 jobs?")
	for _, id := range ids[:3] {
		must(b.jobs.Remove(b.t.Context(), "part", id, false))
	}
	b.confirm("Retry 7 jobs?", "Retried 4 of 7 jobs")
	const isWarning = `document.querySelector("#warning.bad use").getAttribute("href") == "#i-warning" && !document.querySelector(".notice:not(.bad)")`
	b.until(isWarning)
	b.inspect("warning")

	b.add(b.t, 1, "sms.send", queue.JobOptions{Queue: "part", Group: "acme", Order: queue.OrderStrict})
	b.open("/jobs?queue=part")
	b.click(".chosen label", "Select all 5")
	b.click(".chosen button", "Edit")
	b.fill("#ask [name=set_priority]", "1")
	b.confirm("Edit 5 jobs?", "Edited 4 of 5 jobs")
	b.until(isWarning)
}

func typeWrongValues(b browser) {
	b.begin("/queues/mail", "/limit")
	b.fill("#ask [name=limit]", "10,000")
	b.fill("#ask [name=rate]", "fast")
	b.click("#ask button", "")
	b.until(`document.activeElement.matches("[name=rate][aria-invalid]") && document.querySelector("[name=limit]").value == "10,000"`)
	b.inRedis("the console has the refusal", func() bool { return b.expectError("status of 400") })
	b.inspect("dialog-wrong-value")
	b.fill("#ask [name=rate]", "1,200/m")
	b.confirm("Limit mail", "Changed the limits of queue mail")
	b.inRedis("both limits hold", func() bool { q := b.queue("mail"); return q.Limit == 10_000 && q.Rate.Jobs == 1200 })

	b.open("/jobs?state=dead")
	b.fill(".filter [name=error]", "mailbox")
	b.fill(".filter [name=kind]", "mail send")
	b.press("\r")
	b.until(`document.querySelector("[name=kind][aria-invalid]")?.value == "mail send" && document.querySelector("[name=error]").value == "mailbox"`)
	b.inRedis("the console has the refusal", func() bool { return b.expectError("status of 400") })
	b.inspect("wrong-filter")
	b.fill(".filter [name=kind]", "mail.send")
	b.press("\r")
	b.see("7 jobs.")
	b.until(`document.querySelector("tbody mark").textContent == "mailbox"`)
}

func searchForCopiedText(b browser) {
	b.open("/queues/thumbnails/jobs/thumb-7714")
	b.see(`"urgent": false`)
	for copied, stored := range map[string]string{
		`"urgent": false`: `"urgent":false`,
		`"sections": [     "sales",     "returns"   ]`: `"sections":["sales","returns"]`,
	} {
		b.open("/jobs?queue=thumbnails&state=completed")
		b.fill("[name=payload]", copied)
		b.press("\r")
		b.until(`document.querySelector("tbody mark")?.textContent == %s`, stored)
	}
	b.inspect("jobs-match")

	b.add(b.t, 1, "thumb", queue.JobOptions{Queue: "thumbnails", Retention: time.Hour})
	b.inRedis("the job has run", func() bool { return b.queue("thumbnails").Completed == 2 })
	b.openWith("/jobs?queue=thumbnails&state=completed&payload=returns", "tbody tr:nth-child(2) mark")
}

func readOneQueue(b browser) {
	id := b.add(b.t, 1, "mail.send", queue.JobOptions{Queue: "mail", Delay: time.Hour})[0]
	b.open("/jobs?queue=mail&state=delayed&payload=" + url.QueryEscape(`"shop":118`))
	b.click("[name=job]", id)
	b.click(".chosen button", "Edit")
	b.fill("#ask [name=set_queue]", "secretq")
	b.confirm("Edit 1 job?", "Edited 1 job.")
	poll := must(http.NewRequestWithContext(b.t.Context(), "POST", b.api+"/v1/lease",
		strings.NewReader(`{"queues":["mail","secretq"],"kinds":["secret.kind"],"worker":"web-2:7","wait":"1s"}`)))
	poll.Header.Set("Authorization", "Bearer "+b.tokens["ada"])
	poll.Close = true
	b.inRedis("an operator is offered the kind", func() bool {
		check(b.t, must(http.DefaultClient.Do(poll.Clone(b.t.Context()))).Body.Close())
		poll.Body = must(poll.GetBody())
		b.open("/jobs")
		return eval[bool](b, `document.querySelector("#kind-names").textContent.includes("secret.kind")`)
	})
	b.login("postman")
	for path, text := range map[string]string{"/audit": "new queue (hidden)", "/jobs": "mail.send", "/dead": "no mailbox", "/nodes": "web-2:7"} {
		b.open(path)
		b.see(text)
		b.until(`!document.documentElement.outerHTML.includes("secret")`)
	}
}
