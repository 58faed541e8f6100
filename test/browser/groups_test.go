package browser

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func TestGroups(t *testing.T) {
	b := start(t, mounted, false)
	ctx, groups := t.Context(), b.jobs.Groups("tenants")
	add := func(n int, group string, order queue.Order) []string {
		return b.add(t, n, "report.build", queue.JobOptions{Queue: "tenants", Group: group, Order: order, MaxAttempts: 1})
	}
	booked := add(4, "account:9", queue.OrderStrict)
	b.fail(t, "tenants", errors.New("ledger: the balance is too low"))
	check(t, groups.SetDefault(ctx, queue.GroupLimit{Active: new(2)}))
	check(t, groups.Limit(ctx, "tenant-17", queue.GroupLimit{Rate: &queue.Rate{Jobs: 1, Per: time.Hour}, Weight: new(4)}))
	check(t, groups.Pause(ctx, strings.Repeat("W", 100)))
	add(320, "tenant-17", "")
	add(12, hostileID, "")
	add(1, "", "")
	b.open("/queues/tenants")
	b.see("No node serves this queue.")
	b.startNode(t, "vm6", "", "tenants")

	b.run("list", func(b browser) {
		b.see("Group account:9 in tenants is blocked.", "at its rate", "at its limit", "jobs without a group")
		b.until(`document.querySelector("#groups tbody .name").textContent == "account:9"`)
		b.inspect("groups")
	})
	b.run("actions", actOnGroup)
	b.run("job", func(b browser) {
		b.open("/queues/tenants/jobs/" + booked[1])
		b.see("Group account:9 is blocked: job " + booked[0] + " is dead.")
		b.inspect("job-held")
		b.click(".facts a", "account:9")
		b.see("1 group.")
	})
	b.run("reader", func(b browser) {
		b.login("guest")
		b.open("/queues/tenants")
		b.see("tenant-17")
		b.until(`!document.querySelector("main [method=post] button")`)
	})
}

func actOnGroup(b browser) {
	b.fill("#groups [name=q]", "hacked")
	b.click("#groups .filter button", "Show")
	b.see("1 group.")
	b.click("#groups button", "Limits")
	b.fill("#ask [name=rate]", "100/m")
	b.inspect("group-limits")
	b.confirm("Limit group "+hostileID, "Changed the limits of group "+hostileID)
	b.click("#groups button", "Pause")
	b.confirm("Pause group "+hostileID+"?", "Paused group "+hostileID)
	if g := must(b.jobs.Groups("tenants").Get(b.t.Context(), hostileID)); g.State != queue.GroupPaused || g.Rate.Jobs != 100 {
		b.t.Errorf("got %+v", g)
	}
	b.click("#groups .name", hostileID)
	b.at("/jobs")
	b.see("12 jobs.")
	b.until(`document.querySelector("[name=group]").value == %s && !window.hacked`, hostileID)
	b.inspect("jobs-group")
}
