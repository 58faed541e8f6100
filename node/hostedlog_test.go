package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestOnlyTheCommandLogsEachStartAtLevelInfo(t *testing.T) {
	t.Parallel()
	for _, isCommand := range []bool{false, true} {
		t.Run(fmt.Sprint(isCommand), func(t *testing.T) {
			t.Parallel()
			h, ctx := newTestCluster(t), t.Context()
			n := h.hosted(func(c *Config) { c.Gossip, c.HTTP = "127.0.0.1:0", "127.0.0.1:0" })
			if isCommand {
				ctx = cmdnode.With(ctx)
			}
			Handle(n.Node, raw, succeed)
			testkit.Check(t, n.Start(ctx))
			for range 100 {
				h.enqueue("raw", "")
			}
			eventually(t, patience, "the jobs complete", func() bool { return h.completed() == 100 })
			testkit.Check(t, n.Stop(ctx))
			if isCommand && (n.linesWith("msg=started") != 100 || n.linesWith("--http-tokens") != 1) {
				t.Errorf("the command has logged:\n%s", n.log)
			}
			if !isCommand && (n.linesWith("level=INFO") >= 20 || n.linesWith("--") > 0 || n.linesWith("Config.HTTPTokens") != 1) {
				t.Errorf("the application has logged:\n%s", n.log)
			}
		})
	}
}

//go:noinline
func writeToANilMap(m map[int]int) { m[0]++ }

func TestAPanicIsLoggedWithItsStack(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		n := h.hosted()
		Handle(n.Node, raw, func(_ context.Context, j *queue.Job[[]byte]) error {
			if string(j.In) == "fail" {
				return errDiskFull
			} else if j.Attempt == 1 {
				writeToANilMap(nil)
			}
			return nil
		})
		HandleMany(n.Node, queue.Define[[]byte]("rows"), Many{Size: 2}, func(context.Context, []*queue.Job[[]byte]) error {
			writeToANilMap(nil)
			return nil
		})
		testkit.Check(t, n.Start(t.Context()))
		h.enqueue("raw", "")
		h.enqueue("raw", "fail", oneAttempt)
		h.enqueue("rows", "", oneAttempt)
		eventually(t, time.Minute, "the jobs end", func() bool { return h.completed() == 1 && n.linesWith("failed, dead") == 2 })
		const here = "node.writeToANilMap"
		if n.linesWith("runs again", "kind=raw", here) != 1 || n.linesWith("dead", "kind=rows", here) != 1 || n.linesWith("stack=") != 2 {
			t.Errorf("the log is:\n%s", n.log)
		}
	})
}
