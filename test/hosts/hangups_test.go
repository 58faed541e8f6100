package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"time"
)

// abandon ends "apply --settings" and "restart" at each of their steps with a signal, under load.
func (t *three) abandon(ctx context.Context, signal syscall.Signal) {
	t.writeSettings(firstSettings)
	t.operate(ctx, applySettings)
	t.load = &load{isLight: true}
	t.connect(ctx)
	t.stopLoad = inBackground(ctx, t.load.run)
	t.whole(ctx)
	began := time.Now()
	t.writeSettings(secondSettings)
	t.abandonAtEachStep(ctx, "apply --settings kelpie.yaml", signal, 15)
	t.allServe(ctx, "reports")
	before := strings.Fields(t.nodeProcesses(ctx) + t.redisProcesses(ctx))
	t.abandonAtEachStep(ctx, "restart", signal, 15)
	same := 0
	for i, pid := range strings.Fields(t.nodeProcesses(ctx) + t.redisProcesses(ctx)) {
		if pid == before[i] {
			same++
		}
	}
	t.none("programs that have not restarted", same)
	if signal == syscall.SIGHUP {
		t.restartUnderNohup(ctx)
	}
	t.none("jobs that all this interrupted", len(t.calls.cut("", began)))
	t.nothingLost(ctx)
}

// restartUnderNohup keeps sending SIGHUP to the process group of a command that ignores it. A shell sends one
// when its terminal closes.
func (t *three) restartUnderNohup(ctx context.Context) {
	out := t.operate(ctx, `trap '' HUP; setsid kelpie machines restart vm2 >&2 & pid=$!
		while kill -0 $pid; do kill -HUP -$pid && echo sent; sleep 0.2; done 2>/dev/null &
		wait $pid`)
	sent := strings.Count(out, "sent")
	t.add("hangups that a restart under nohup has outlasted", fmt.Sprint(sent), "at least 10", sent >= 10)
}

// abandonAtEachStep sends a signal within the first step that the command has not shown before. It then waits
// until all nodes take jobs, and goes on with the line that a host names.
func (t *three) abandonAtEachStep(ctx context.Context, args string, signal syscall.Signal, least int) {
	seen, began, what := seenSteps{}, time.Now(), args
	signals, continued := 0, 0
	for !t.signalAfter(ctx, args, signal, seen.enterNew) {
		signals++
		pause(ctx, time.Second) // in which a drain would begin
		t.waitForNodes(ctx)
		for _, line := range unfinishedOn(ctx, t.nodes[signals%3]) {
			args = strings.TrimPrefix(line, "kelpie machines ")
			continued++
		}
	}
	notes := ""
	for _, h := range t.nodes {
		notes += strings.Join(unfinishedOn(ctx, h), "; ")
	}
	t.add(fmt.Sprintf("%s: %v, in %s; %d times continued by %q", what, signal, round(time.Since(began)), continued, args),
		fmt.Sprint(signals, notes), fmt.Sprint("at least ", least), signals >= least && continued > signals/2 && notes == "")
}

// unfinishedOn returns the lines that continue the unfinished commands which a host knows of.
func unfinishedOn(ctx context.Context, h *host) []string {
	var status struct{ Unfinished []string }
	check(json.Unmarshal([]byte(h.sh(ctx, "kelpie machines --json")), &status))
	return status.Unfinished
}
