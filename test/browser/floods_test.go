package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// addTenants gives each of the groups tenant-0, tenant-1, ... one job.
func (b browser) addTenants(name string, count int) {
	requests := make([]queue.Request, count)
	for i := range requests {
		requests[i] = queue.Request{Kind: "report.build", JobOptions: queue.JobOptions{Queue: name, Group: fmt.Sprint("tenant-", i)}}
	}
	for _, r := range b.jobs.EnqueueMany(b.t.Context(), requests) {
		check(b.t, r.Err)
	}
}

func (b browser) firstGroupIs(name string) {
	b.t.Helper()
	b.until(`document.querySelector("#groups tbody .name")?.textContent == %s`, name)
}

// pileUp adds jobs that have waited for 10 minutes. It must run before the first sweeper reads the past minutes.
func (s *shop) pileUp(t *testing.T, n int, o queue.JobOptions) {
	for _, id := range s.add(t, n, "report.build", o) {
		s.backdate(t, o.Queue, id, 10*time.Minute)
	}
	minute := time.Now().Unix() / 60
	check(t, s.store.Redis.HIncrBy(t.Context(), s.store.Keys.Of(o.Queue, "minutes"), fmt.Sprint(minute-2, " enqueued"), int64(n)).Err())
}

func TestFloods(t *testing.T) {
	b := start(t, atRoot, false)
	ctx := t.Context()
	b.addTenants("tenants", 3000)
	b.add(t, 5000, "report.build", queue.JobOptions{Queue: "tenants", Group: "tenant-2718"})

	b.run("unsorted", func(b browser) {
		b.open("/queues/tenants")
		b.firstGroupIs("tenant-2718")
		b.see("not sorted yet", "No node has sorted 8,000 waiting jobs")
		b.inspect("flood-unsorted")
	})
	b.add(t, 3, "report.build", queue.JobOptions{Queue: "tenants", Group: "Acme-EU"})
	for session := must(jobrun.NewSession(b.store, "sorter-a")); must(b.store.Unsorted(ctx, "tenants")) > 0; {
		must(session.Fetch(ctx, "tenants", jobrun.Fetch{}))
	}
	b.run("largest", func(b browser) {
		b.open("/queues/tenants")
		b.see("50 of over 1,000 groups.", "5,001")
		b.firstGroupIs("tenant-2718")
		b.until(`document.querySelectorAll("#groups tbody .name")[1].textContent == "Acme-EU"`)
		b.inspect("flood")
	})
	for part, name := range map[string]string{"2718": "tenant-2718", "me-eu": "Acme-EU"} {
		b.run("search "+part, func(b browser) {
			b.open("/queues/tenants")
			b.fill("#groups [name=q]", part)
			b.click("#groups .filter button", "Show")
			b.see("1 group.")
			b.firstGroupIs(name)
			b.open("/find?q=" + part)
			b.see("in tenants, with")
			b.inspect("find-group")
			b.click("main .name", name)
			b.see("1 group.")
			b.firstGroupIs(name)
		})
	}
}

func TestQueuesSayWhatHoldsThem(t *testing.T) {
	p := atRoot
	p.past = func(t *testing.T, s *shop) {
		s.pileUp(t, 90, queue.JobOptions{Queue: "crowded", Group: "tenant-7"})
		s.pileUp(t, 20, queue.JobOptions{Queue: "exports"})
		s.pileUp(t, 20, queue.JobOptions{Queue: "grouped-exports", Group: "tenant-1"})
	}
	b := start(t, p, false)
	ctx := t.Context()
	b.run("behind", func(b browser) {
		b.addTenants("crowded", 5)
		b.startNode(t, "vm6", "", "crowded")
		b.open("/queues/crowded")
		b.see("Queue crowded falls behind", "Group tenant-7 has about")
	})
	for _, name := range []string{"exports", "grouped-exports"} {
		b.run("paused "+name, func(b browser) {
			check(b.t, b.jobs.Pause(ctx, name))
			b.open("/queues/" + name)
			b.see("Queue " + name + " has been paused for")
			b.until(`!document.body.innerText.includes("falls behind")`)
			b.inspect("queue-paused")
			b.click(".needs button", "Resume")
			b.confirm("Resume "+name+"?", "Resumed queue "+name)
		})
	}
	b.run("paused groups", func(b browser) {
		for i, mark := range []string{"1 group paused", "2 groups paused"} {
			check(b.t, b.jobs.Groups("uploads").Pause(ctx, fmt.Sprint("tenant-", i)))
			b.open("/queues")
			b.see(mark)
		}
		b.inspect("queues-paused-groups")
	})
	b.run("removal", removeOnlyEmptyQueues)
}

func removeOnlyEmptyQueues(b browser) {
	ctx := b.t.Context()
	for name, o := range map[string]queue.JobOptions{"tmpq": {ID: "chosen"}, "kept": {Retention: time.Hour}} {
		o.Queue = name
		must(b.jobs.Cancel(ctx, name, b.add(b.t, 1, "mail.send", o)[0]))
		b.open("/queues/" + name)
		b.see("The queue cannot be removed, because it still keeps 1 cancelled job.")
		b.until(`!document.querySelector("#head .harm")`)
	}
	b.inspect("queue-not-removable")

	// A job arrives while the question is open.
	check(b.t, b.jobs.CreateQueue(ctx, "raced"))
	b.open("/queues/raced")
	b.see("Nodes that serve it")
	b.click("#head button", "Remove")
	b.see("Remove raced?")
	b.add(b.t, 1, "mail.send", queue.JobOptions{Queue: "raced"})
	b.click("#ask button", "Remove")
	b.see("Queue raced: it holds 1 waiting.")
	b.expectError("status of 409")
	b.open("/queues/nope")
	b.see("No such queue: nope.")
	b.expectError("status of 404")
}
