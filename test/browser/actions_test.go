package browser

import (
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

func TestWithJavaScript(t *testing.T) {
	everywhere(t, false, func(b browser) {
		b.run("keyboard", useKeyboard)
		b.run("theme", switchTheme)
		b.run("live", watchUpdates)
		b.run("download", updateAfterDownload)
		b.run("dialog", declineDialog)
		b.run("hostile", lookAtHostileJob)
		b.run("form", typeJSON)
		b.run("cross-site", postFromAnotherOrigin)
		if b.mounted {
			b.run("session", endSession)
		}
		b.runActions()
	})
}

func TestWithoutJavaScript(t *testing.T) {
	everywhere(t, false, func(b browser) {
		b.scripts(false)
		b.login("ada")
		b.until(`!document.documentElement.classList.contains("script")`)
		b.runActions()
	})
}

func (b browser) runActions() {
	b.run("overview", actOnProblems)
	b.run("dead", actOnCauses)
	b.run("jobs", actOnJobs)
	b.run("job", actOnJob)
	b.run("queue", actOnQueue)
	b.run("nodes", actOnNode)
	b.run("schedule", actOnSchedule)
	b.run("search", actOnSearch)
	b.run("repair", repairMistakes)
	b.run("outage", runRetriesNow)
	b.run("bytes", keepPayloadBytes)
	b.run("logout", changeUser)
}

// openWith loads a page until it has an element, since a page without JavaScript stays as it came.
func (b browser) openWith(path, selector string) {
	b.t.Helper()
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if b.open(path); eval[bool](b, "!!document.querySelector(`"+selector+"`)") {
			return
		}
	}
	b.t.Fatalf("%s has no %s:\n%s", path, selector, eval[string](b, "document.body.innerText"))
}

// begin opens a page and clicks the button of an action.
func (b browser) begin(path, action string) {
	b.t.Helper()
	button := `button[formaction*="` + action + `"]`
	b.openWith(path, button)
	b.click(button, "")
}

// confirm answers a question, and waits for the notice on the next page.
func (b browser) confirm(question, notice string) {
	b.t.Helper()
	b.see(question)
	b.click("#ask button", "")
	b.notice(notice)
}

func (b browser) notice(text string) {
	b.t.Helper()
	b.until(`!document.querySelector("#ask") && document.querySelector(".notice").textContent.includes(%s)`, text)
}

// inRedis waits until Redis shows the effect of an action.
func (b browser) inRedis(what string, done func() bool) {
	b.t.Helper()
	redistest.Eventually(b.t, what, done)
}

func (b browser) queue(name string) queue.QueueInfo { return must(b.jobs.Queue(b.t.Context(), name)) }

func actOnSearch(b browser) {
	b.add(b.t, 3, "gift.wrap", queue.JobOptions{Queue: "gifts", Meta: queue.MetaOf(map[string]string{"customer": "4711"})})
	b.openWith("/jobs?queue=gifts&wait=yes", "tbody tr")
	b.fill(".find input", "customer=4711")
	b.press("\r")
	b.see("3 jobs.", "This list does not update itself.")
	b.fill("[name=payload]", `"shop":119`)
	b.press("\r")
	b.see("1 job.")
	b.click(".chosen label", "Select all")
	b.click(".chosen button", "Remove")
	b.confirm("Remove 1 job?", "Removed 1 job.")
	b.inRedis("the other jobs stay", func() bool { return b.queue("gifts").Waiting == 2 })
}

func actOnProblems(b browser) {
	b.begin("/needs", "/silence?key=dead%3amail")
	b.confirm("Silence this problem?", "Silenced")
	b.begin("/needs", "/unsilence")
	b.notice("dead:mail")
	b.begin("/", "queue=mail&state=dead")
	b.confirm("Retry 182 jobs?", "Retried 182 jobs.")
	b.inRedis("the jobs of the other cause stay dead", func() bool { return b.queue("mail").Dead == 7 })
	b.open("/audit")
	b.see("182 jobs in mail")
}

func actOnCauses(b browser) {
	b.openWith("/dead?queue=webhooks", ".group")
	b.click("button", "Retry 31")
	b.fill("#ask [name=limit]", "5")
	b.confirm("status 410 Gone", "Retried 5 jobs.")
	b.begin("/dead?queue=webhooks", "/remove")
	b.confirm("Remove 26 jobs?", "Removed 26 jobs.")
	b.inRedis("no webhook is dead", func() bool { return b.queue("webhooks").Dead == 0 })
}

func actOnJobs(b browser) {
	b.open("/jobs?state=waiting&wait=yes")
	b.fill(".filter [name=kind]", "import.csv")
	b.click(".filter button", "Show")
	b.until(`location.search.includes("import.csv")`)
	b.click("a", "Next page")
	b.see("14 jobs.", "its queue is paused")
	b.click("[name=job]", "")
	b.click("[name=job]:not(:checked)", "")
	b.click("button", "Cancel")
	b.confirm("Cancel 2 jobs?", "Cancelled 2 jobs.")
	b.click("[name=all]", "")
	b.click("button", "Remove")
	b.confirm("62 waiting jobs in queue imports", "Removed 62 jobs.")
	b.inRedis("only the imports are gone", func() bool { return b.queue("imports").Waiting == 0 && b.queue("reports").Waiting > 400 })
}

func actOnJob(b browser) {
	b.open("/jobs?state=active&wait=yes")
	b.click("tbody tr:first-child a", hangingID)
	b.see("Timeline", "waiting for the chart of page 124")
	b.click("button", "Cancel")
	b.confirm("1 active job", "Cancelled 1 job.")
	b.await(b.t, "reports", hangingID, queue.Cancelled)
	b.begin("/queues/webhooks/jobs/order-48213", "/run")
	b.confirm("Run this job now?", "The job is due now.")
	b.await(b.t, "webhooks", "order-48213", queue.Completed)
	address := "/queues/uploads/jobs/" + url.PathEscape(hostileID)
	b.begin(address, "/retry")
	b.notice("Retried 1 job.")
	b.await(b.t, "uploads", hostileID, queue.Dead)
	b.begin(address, "/remove?state=dead")
	b.confirm("Remove 1 job?", "Removed 1 job.")
	b.inRedis("the job died again and is gone", func() bool { q := b.queue("uploads"); return q.Dead == 0 && q.Totals.Dead == 2 })
}

func actOnQueue(b browser) {
	b.begin("/queues/mail", "/pause")
	b.confirm("Pause mail?", "Paused queue mail")
	b.inRedis("mail is paused", func() bool { return b.queue("mail").Paused })
	b.begin("/queues/mail", "/resume")
	b.confirm("Resume mail?", "Resumed queue mail")
	b.click("button", "Limit")
	b.fill("#ask [name=limit]", "25")
	b.confirm("Limit mail", "imit")
	b.inRedis("mail runs with a limit", func() bool { q := b.queue("mail"); return !q.Paused && q.Limit == 25 })
	check(b.t, b.store.Register(b.t.Context(), "unused"))
	b.begin("/queues/unused", "/remove")
	b.expectError("status of 404") // until the node knows the queue
	b.confirm("Remove unused?", "Removed queue unused")
}

func actOnNode(b browser) {
	b.begin("/nodes", "vm5/drain")
	b.confirm("Drain vm5?", "vm5")
	b.inRedis("vm5 drains", func() bool { return b.node(b.t, "vm5").Draining })
	b.begin("/nodes", "vm5/resume")
	b.notice("vm5")
	b.inRedis("vm5 works again", func() bool { return !b.node(b.t, "vm5").Draining })
}

func actOnSchedule(b browser) {
	b.begin("/schedules", "stock-sync/pause")
	b.confirm("Pause stock-sync?", "Paused")
	b.begin("/schedules/stock-sync", "/resume")
	b.notice("Resumed")
	before := b.queue("webhooks").Totals.Completed
	b.click("button", "Run now")
	b.confirm("Run stock-sync now?", "stock-sync")
	b.inRedis("its job has run", func() bool { return b.queue("webhooks").Totals.Completed > before })
	b.begin("/schedules/stock-sync", "/remove")
	b.confirm("Remove stock-sync?", "Removed")
	b.inRedis("two schedules are left", func() bool { return len(must(b.jobs.Schedules(b.t.Context()))) == 2 })
}

func changeUser(b browser) {
	if b.mounted {
		b.login("guest")
		b.openWith("/dead", ".group")
		b.see("User guest")
	} else {
		b.click("button", "Log out")
		b.at("/login")
		b.open("/dead")
		b.fill("[name=token]", b.tokens["guest"])
		b.press("\r")
		b.see("Token guest")
	}
	b.at("/dead")
	b.see("unexpected EOF in JPEG")
	b.until(`!document.querySelector("main [method=post] button")`)
}

func useKeyboard(b browser) {
	b.open("/")
	b.press("\t")
	b.until(`document.activeElement.matches(".skip")`)
	b.press("?")
	b.until(`document.querySelector("#keys").open`)
	b.press("\x1b")
	b.until(`!document.querySelector("#keys").open`)
	for _, page := range []string{"queues", "dead", "schedules", "nodes", "jobs"} {
		b.press("g" + page[:1])
		b.at("/" + page)
	}
	b.see(hangingID)
	b.press("jjxk")
	b.until(`document.querySelector("tbody tr:nth-child(2) input").checked`)
	b.press("\r")
	b.until(`document.title.startsWith(%s) && document.querySelector("h1").textContent == "report.build"`, "report.build "+hangingID)
	b.press("/")
	b.fill(".find input:focus", "thumb-7714")
	b.press("\r")
	b.at("/queues/thumbnails/jobs/thumb-7714")
}

func switchTheme(b browser) {
	b.click("[data-theme-next]", "")
	b.open("/queues")
	b.until(`getComputedStyle(document.documentElement).colorScheme == "dark"`)
	if shared := eval[bool](b, `"theme" in localStorage`); shared && b.mounted {
		b.t.Error("the dashboard has changed the theme of the application")
	}
	eval[bool](b, `localStorage.clear(), true`)
}

func watchUpdates(b browser) {
	b.open("/jobs?queue=invoices&state=delayed")
	b.see("No job matches.")
	later := queue.JobOptions{Queue: "invoices", Delay: time.Hour}
	b.click("[name=job]", b.add(b.t, 1, "invoice.pdf", later)[0])
	second := b.add(b.t, 1, "invoice.pdf", later)[0]
	b.see("Delayed 2", "Updates are paused.")
	b.until(`document.querySelector("tbody tr:only-child input").checked`)
	b.press("\x1b")
	b.click("a", second)
	b.see("Timeline")
	must(b.jobs.Reschedule(b.t.Context(), "invoices", second, 0, time.Time{}))
	b.see("This job has ended")
}

// updateAfterDownload follows a link that begins to leave the page, although the page stays.
func updateAfterDownload(b browser) {
	must(chromedp.CallBrowser(b.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "deny"}))
	id := b.add(b.t, 1, "invoice.pdf", queue.JobOptions{Queue: "invoices", Delay: time.Hour})[0]
	b.open("/queues/invoices/jobs/" + id)
	var hasAnswer atomic.Bool
	b.listen(func(event any) {
		if e, ok := event.(*network.EventResponseReceived); ok && strings.HasSuffix(e.Response.URL, "/payload") {
			hasAnswer.Store(true)
		}
	})
	b.click(`a[href$="/payload"]`, "Raw")
	redistest.Eventually(b.t, "the download has begun", hasAnswer.Load)
	must(b.jobs.Reschedule(b.t.Context(), "invoices", id, 0, time.Time{}))
	b.see("This job has ended")
}

func declineDialog(b browser) {
	b.open("/dead")
	b.click("button", "Retry 182")
	b.until(`document.activeElement.closest("dialog[open] #ask")`)
	b.inspect("dialog")
	b.click("dialog a", "Not now")
	b.until(`!document.querySelector("dialog[open]")`)
	b.inRedis("no job was retried", func() bool { return b.queue("mail").Dead == 189 })
}

func lookAtHostileJob(b browser) {
	isText := func() {
		b.see("</pre><script>window.hacked=", `\u202e`)
		b.until(`!window.hacked && !document.querySelector("body script, img") && !document.body.textContent.includes("\u202e")`)
	}
	b.open("/dead?queue=uploads")
	isText()
	b.click(".group a", "script")
	b.see(hostileID)
	isText()
	b.click("tbody a", hostileID)
	b.see("1.0 MiB, not UTF-8", `\xff\xfe`, "This is only the start.", "1 line, newest last")
	isText()
}
