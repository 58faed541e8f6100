package browser

import (
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

// Of these queues only mail is on the first master, which the test kills.
var queuesByMaster = []string{"mail", "thumbs", "default"}

func TestAnActionAndASearchWhileAMasterIsAway(t *testing.T) {
	for _, p := range []place{atRoot, mounted} {
		t.Run(p.name, func(t *testing.T) {
			var servers *redisserver.Cluster
			b := startWith(t, func() *shop {
				servers = redistest.Cluster(t, redisserver.ClusterOptions{})
				s := newShop(t, p, servers.URL())
				s.url = s.startNode(t, "vm1", s.tokenFile, "uploads")
				if p.mounted {
					s.url = s.startApplication(t)
				}
				return s
			})
			for _, name := range queuesByMaster {
				b.addDeadSMS(4, "gateway 7 is down", queue.JobOptions{Queue: name})
			}
			b.open("/dead")
			b.see("12 dead jobs")
			servers.Servers()[0].Kill()
			b.see("Lists and totals are incomplete.", "mail, uploads cannot be read", "8 dead jobs")
			b.run("search", searchWithoutAMaster)
			b.run("action", actWithoutAMaster)
		})
	}
}

func searchWithoutAMaster(b browser) {
	b.open("/jobs")
	b.fill("[name=payload]", `"shop": 119`)
	b.press("\r")
	b.see("2 jobs.", "mail, uploads cannot be read")
	b.click(".chosen label", "Select all 2")
	b.click(".chosen button", "Remove")
	b.see("Some jobs may be left out")
	b.confirm("Remove 2 jobs?", "Removed 2 jobs. Some jobs may be left out")
	b.until(`document.querySelector("#warning")`)
	b.inspect("master-away")
}

func actWithoutAMaster(b browser) {
	b.open("/dead?queue=default")
	b.click("button", "Retry 3")
	b.confirm("Retry 3 jobs?", "Retried 3 jobs.")
	b.until(`!document.querySelector("#warning")`)
	b.inRedis("the jobs wait", func() bool { return b.queue("default").Waiting == 3 && b.queue("thumbs").Dead == 3 })
	b.open("/dead?queue=mail")
	b.see("This queue cannot be read now.")
	b.until(`!document.querySelector("main [method=post] button")`)
}
