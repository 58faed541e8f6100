package main

import (
	"os"
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/proctree"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAStallLeavesThePausesOfTestsAlone(t *testing.T) {
	if os.Getenv("KELPIE_TEST_BACKEND") == "container" {
		testkit.NotApplicable(t, "its servers must be processes")
	}
	awaitStopped := func(what string, want int) {
		t.Helper()
		testkit.Eventually(t, what, func() bool {
			return len(slices.DeleteFunc(proctree.Below(os.Getpid()), func(e proctree.Entry) bool { return !e.Stopped })) == want
		})
	}
	before, during, never := redistest.Dedicated(t), redistest.Dedicated(t), redistest.Dedicated(t)
	before.Pause()
	awaitStopped("the first pause", 1)
	resume := stall{onlyRedis: true}.freeze(os.Getpid())
	awaitStopped("the servers are frozen, and their watchdogs are not", 3)
	during.Pause()
	resume()
	testkit.Check(t, never.Client(t).Ping(t.Context()).Err())
	awaitStopped("both pauses go on", 2)
}
