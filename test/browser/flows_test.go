package browser

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/queue"
)

// The kinds of the shop that complete, die and never end.
const good, bad, endless = "thumb", "upload.scan", "report.build"

func step(name, kind string, after ...string) flows.Definition {
	return flows.Definition{Name: name, Request: queue.Request{Kind: kind, JobOptions: queue.JobOptions{Queue: "albums"}}, After: after}
}

// startFlow gives each batch 12 jobs.
func (b browser) startFlow(id string, steps ...flows.Definition) {
	ctx, d := b.t.Context(), must(flows.NewDraft(b.jobs, id, 0))
	for _, s := range steps {
		check(b.t, d.Step(ctx, s))
		for i := 0; i == 0 || s.Batch && i < 12; i++ {
			check(b.t, d.Job(ctx, s.Name, nil))
		}
	}
	must(d.Start(ctx))
}

func TestFlows(t *testing.T) {
	b := start(t, belowPath, false)
	b.startNode(t, "vm6", "", "albums")
	check(t, b.jobs.Pause(t.Context(), "albums"))
	b.run("empty", func(b browser) {
		b.open("/flows")
		b.see("There are no flows.")
	})
	b.run("three steps", watchSmallFlow)
	b.run("200 steps", lookAtLargeFlows)
	b.run("actions", actOnFlow)
	b.run("list", func(b browser) {
		b.open("/flows")
		b.see("album-17", "monthly-close")
		b.inspect("flows")
	})
}

func watchSmallFlow(b browser) {
	scan, resize := step("scan", good), step("resize", good, "scan")
	scan.AddsTo, resize.AddsTo, resize.Batch = []string{"resize"}, []string{"resize"}, true
	b.startFlow("album-17", scan, resize, step("publish", good, "resize"))
	b.open("/flows/album-17")
	b.see("1 running", "2 blocked")
	b.inspect("flow-3")
	check(b.t, b.jobs.Resume(b.t.Context(), "albums"))
	b.until(`document.querySelectorAll(".box.completed").length == 3 && document.querySelector("#box-resize").getBoundingClientRect().x > document.querySelector("#box-scan").getBoundingClientRect().right`)
	b.see("14 of 14 jobs completed")
}

// lookAtLargeFlows shows 200 steps as a chain, as a fan, and as 11 linked branches.
func lookAtLargeFlows(b browser) {
	chain, fan, branches := []flows.Definition{step("open", good)}, []flows.Definition{step("open", good)}, []flows.Definition{step("open", good)}
	var all []string
	last := slices.Repeat([]string{"open"}, 11)
	for i := range 198 {
		kind := map[int]string{70: endless, 93: bad}[i]
		if kind == "" {
			kind = good
		}
		all = append(all, fmt.Sprint("export-of-the-customer-", i))
		chain, fan = append(chain, step(all[i], kind, chain[i].Name)), append(fan, step(all[i], kind, "open"))
		s := step(fmt.Sprintf("shop%d-stage%d", i%11, i/11), kind, last[i%11])
		if i/11%6 == 5 && i%11 > 0 {
			s.After = append(s.After, fmt.Sprintf("shop%d-stage%d", i%11-1, i/11-2))
		}
		s.Batch, last[i%11] = i/11%4 == 1, s.Name
		branches = append(branches, s)
	}
	for _, f := range []struct {
		id, text string
		steps    []flows.Definition
	}{
		{"chain", "71 completed", append(chain, step("close", good, all[197]))},
		{"fan", "197 completed", append(fan, step("close", good, all...))},
		{"monthly-close", "1 failed", append(branches, step("close", good, last...))},
	} {
		b.startFlow(f.id, f.steps...)
		b.open("/flows/" + f.id)
		b.see(f.text)
		b.open("/flows/" + f.id)
		b.until(inFrame, "[data-start]")
		b.inspect("flow-200-" + f.id)
		b.click("#graph header a", "blocked")
		b.until(inFrame, ".box:target")
	}
}

const inFrame = `((box, frame) => box.left >= frame.left && box.right <= frame.right && box.top >= frame.top && box.bottom <= frame.bottom)
	(document.querySelector(%s).getBoundingClientRect(), document.querySelector(".graph").getBoundingClientRect())`

func actOnFlow(b browser) {
	scan, resize, alarm := step("scan", good), step("resize", bad, "scan"), step("alarm", good, "publish")
	scan.AddsTo, resize.Batch, alarm.When = []string{"resize"}, true, flows.Failed
	wide := step(strings.Repeat("W", 100), good, "scan")
	b.startFlow(hostileID, scan, resize, wide, step("publish", good, "resize", wide.Name, "scan"), alarm)
	b.open("/")
	b.click(".needs a[href*=hacked]", "Show flow") // other flows need an operator too
	b.see("12 failed jobs")
	b.inspect("flow-failed")
	eval[bool](b, `document.querySelector("#box-resize").dispatchEvent(new MouseEvent("click"))`) // SVG has no click()
	b.see("resize #11")
	b.inspect("flow-step")
	b.click("td a", "resize #11")
	b.click(".facts a", hostileID)
	b.until(`decodeURIComponent(location.pathname).endsWith(%s)`, "/flows/"+hostileID)
	check(b.t, b.jobs.Pause(b.t.Context(), "albums"))
	b.click("#head button", "Retry")
	b.confirm("12 failed jobs run again", "Retried flow "+hostileID)
	b.click("#head button", "Cancel")
	b.confirm("Cancel flow "+hostileID+"?", "Cancelled flow "+hostileID)
	b.until(`document.querySelector("#head .state").textContent == "cancelled" && !window.hacked`)
	b.open("/flows/" + url.PathEscape(hostileID))
	b.inspect("flow-cancelled")
}
