package browser

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

// pages are all pages, each with a text that shows that its data have arrived.
var pages = []struct{ name, path, text string }{
	{"jobs", "/jobs", "62 %: page 124"},
	{"jobs-dead", "/jobs?state=dead&queue=mail&error=mailbox", "no mailbox"},
	{"jobs-search", "/jobs?payload=118&meta=tenant=acme", "thumb-7714"},
	{"jobs-hostile", "/jobs?payload=%3Cscript%3E", "<script>window.hacked"},
	{"job", "/queues/reports/jobs/" + hangingID, "62 %: page 124 of 200"},
	{"job-completed", "/queues/thumbnails/jobs/thumb-7714", `"bytes": 48213`},
	{"job-hostile", "/queues/uploads/jobs/" + url.PathEscape(hostileID), "1 line, newest last"},
	{"job-signal", "/queues/orders/jobs/order-77", "for the signal approved"},
	{"job-failed", "/queues/webhooks/jobs/order-48213", "Last error"},
	{"jobs-delayed", "/jobs?state=delayed&failed=yes", "for a retry until"},
	{"job-edit", "/queues/webhooks/jobs/order-48213/edit", "Enqueue as a copy"},
	{"job-edit-hostile", "/queues/uploads/jobs/" + url.PathEscape(hostileID) + "/edit", "is not valid UTF-8"},
	{"job-new", "/jobs/new?queue=mail", "Enqueue a test job"},
	{"queues", "/queues", "thumbnails"},
	{"queue", "/queues/reports", "reports"},
	{"queue-pulled", "/queues/exports", "web-1:4711"},
	{"nodes", "/nodes", "vm4"},
	{"schedules", "/schedules", "nightly-invoices"},
	{"audit", "/audit", "queue imports"},
	{"overview", "/", "too many connections"},
	{"needs", "/needs", "too many connections"},
	{"schedule", "/schedules/stock-sync", "shop.notify"},
	{"schedule-runs", "/schedules/open-invoices", "vm1"},
	{"find", "/find?q=port", "report.build"},
	{"dead", "/dead", "Other jobs of this kind have completed since"},
	{"error", "/queues/missing", "Not found"},
	{"login", "/login", "oken"},
}

func TestPages(t *testing.T) {
	everywhere(t, true, lookAtPages)
}

func lookAtPages(b browser) {
	b.addPullWorker(b.t)
	b.addLongJob(b.t)
	job := queue.Request{Kind: "invoice.pdf", JobOptions: queue.JobOptions{Queue: "invoices"}}
	check(b.t, b.jobs.SetSchedule(b.t.Context(), queue.Schedule{Name: "open-invoices", Cron: "@every 2s", Job: job}))
	for _, p := range pages {
		if p.name == "login" && b.mounted {
			continue
		}
		b.run(p.name, func(b browser) {
			b.open(p.path)
			b.see(p.text)
			if p.name == "error" {
				b.expectError("status of 404")
			}
			b.inspect(p.name)
		})
	}
	if !b.mounted {
		b.run("payloads", lookAtPayloads)
		b.run("dialogs", lookAtDialogs)
		b.run("first screen", lookAtFirstScreens)
		b.run("planted", findPlantedFaults)
	}
}

// The start of a payload has the whole width of its column.
func lookAtPayloads(b browser) {
	b.resize(1280, 900)
	b.openWith("/jobs?payload=118&meta=tenant=acme", "code.why")
	const unused = `(code => code.parentNode.clientWidth - code.clientWidth)(document.querySelector("code.why"))`
	if px := eval[int](b, unused); px > 40 { // the padding
		b.t.Errorf("%d pixels of the column are unused", px)
	}
}

func lookAtDialogs(b browser) {
	b.openWith("/dead?queue=webhooks", ".group")
	b.click("button", "Retry 31")
	b.click("#ask .check", "From the start")
	b.until(`document.querySelector("[name=from_start]").checked`)
	b.inspect("dialog-retry")
	b.begin("/queues/reports", "/limit")
	b.until(`document.querySelector("[name=retention]").value == "7d"`)
	b.inspect("dialog-limits")
	b.openWith("/jobs?state=delayed&wait=yes", "tbody tr")
	b.click("[name=job]", "")
	b.click(".chosen button", "Edit")
	b.see("New kind")
	b.inspect("dialog-edit")
}

// findPlantedFaults shows that the checks can fail.
func findPlantedFaults(b browser) {
	b.open("/login")
	eval[string](b, `document.querySelector("main").innerHTML += '<input size="900" style="color: red">'`)
	redistest.Eventually(b.t, "the console reports the inline style", func() bool { return b.expectError("Content Security Policy") })
	if eval[string](b, findOverflow) == "" {
		b.t.Error("the wide input was not found")
	}
	if len(b.violations()) == 0 {
		b.t.Error("the missing label was not found")
	}
}

// inspect checks the open page in both themes at three widths. A mounted page differs only in
// its footer, so two of these views are enough.
func (b browser) inspect(name string) {
	for _, v := range []struct {
		screen, theme string
		width         int64
		axe           bool // it is slow, so it sees each theme and each layout once
	}{
		{"phone", "light", 360, false}, {"phone", "dark", 360, true},
		{"tablet", "dark", 1024, false}, {"tablet", "light", 1024, false},
		{"wide", "dark", 1280, false}, {"wide", "light", 1280, true},
	} {
		if b.mounted && !v.axe {
			continue
		}
		b.run(v.screen+"-"+v.theme, func(b browser) {
			b.theme(v.theme)
			b.resize(v.width, 900)
			if wider := eval[string](b, findOverflow); wider != "" {
				b.t.Error("wider than the screen:", wider)
			}
			if folder := os.Getenv("KELPIE_TEST_PICTURES"); folder != "" {
				folder = filepath.Join(folder, b.name)
				b.resize(v.width, min(eval[int64](b, `document.documentElement.scrollHeight`), 1800))
				check(b.t, os.MkdirAll(folder, 0o755))
				check(b.t, os.WriteFile(filepath.Join(folder, name+"-"+v.screen+"-"+v.theme+".png"), act(b, chromedp.CaptureScreenshot()), 0o644))
			}
			if v.axe {
				b.run("accessibility", browser.checkAccessibility)
			}
		})
	}
}

const findOverflow = `document.documentElement.scrollWidth <= innerWidth ? "" : document.documentElement.scrollWidth + " px: " +
	[...document.querySelectorAll("body *")].filter(e => e.getBoundingClientRect().right > innerWidth && !e.parentElement.closest(".scroll, nav"))
	.slice(0, 5).map(e => e.cloneNode().outerHTML).join(" ")`

// runAxe hides the page from its script meanwhile, since a refresh would replace what axe examines.
const runAxe = `(async () => {
	Object.defineProperty(document, "hidden", {value: true, configurable: true});
	const found = await axe.run({preload: false, resultTypes: ["violations"], runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]});
	delete document.hidden;
	return found.violations.map(v => v.id + ", " + v.nodes.length + " times: " + v.nodes[0].html + "\n" + v.nodes[0].failureSummary);
})()`

func (b browser) checkAccessibility() {
	for _, violation := range b.violations() {
		b.t.Error(violation)
	}
}

func (b browser) violations() []string {
	file := os.Getenv("KELPIE_TEST_AXE")
	if file == "" {
		b.t.Skip("KELPIE_TEST_AXE is not set; .ci/browser.sh sets it")
	}
	if eval[bool](b, `!window.axe`) {
		source, err := os.ReadFile(file)
		check(b.t, err)
		eval[bool](b, string(source)+";true")
	}
	return eval[[]string](b, runAxe)
}
