package main

import (
	"regexp"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

// A handler has failed 12 jobs, and a producer has enqueued a wrong one. The commands of the page mend both.
func TestTheManualsBadRelease(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	h := newRedisHost(t)
	h.run(`systemctl start redis-server
		echo 'echo no such template >&2; exit 1' >send
		for i in $(seq 12); do kelpie enqueue -q mail -k send --max-attempts 1; done`)
	node := h.shell(t.Context(), "exec kelpie node --gossip off --queues mail --command 'send=sh send' 2>node.log")
	testkit.Check(t, node.Start())
	defer func() { _ = node.Process.Kill(); _ = node.Wait() }()
	h.await("kelpie queues mail --json", `"dead":12`)

	asks := regexp.MustCompile(`(?m)^kelpie (jobs cancel|dead retry) .*$`)
	page := asks.ReplaceAllString(manual.Read(t, "docs/troubleshoot/bad-release.md").Text, "$0 --yes")
	h.run(blocksOf(page, "## 1. Stop the damage")[0] + "kelpie top | grep 'no such template'")

	h.run("kelpie enqueue -q mail -k newsletter; echo true >send")
	deploy := blocksOf(page, "## 2. Deploy working code")
	h.run(deploy[0] + deploy[1])

	retry := blocksOf(page, "## 3. Retry the dead jobs")
	h.run(retry[0] + retry[1])
	h.await("kelpie queues mail --json", `"completed":10`)
	h.run(retry[2])
	h.await("kelpie queues mail --json", `"completed":11`)
	h.run(`kelpie queues mail --json | grep '"waiting":0' | grep '"delayed":1' | grep '"dead":0'`)
}
