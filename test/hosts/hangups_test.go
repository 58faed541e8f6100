package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"time"
)

// hangups ends "apply --settings" and "restart" at each of their steps, by SIGHUP and by SIGKILL, under load.
func (t *three) hangups(ctx context.Context) {
	t.writeSettings(firstSettings)
	t.operate(ctx, applySettings)
	t.load = &load{isLight: true}
	t.connect(ctx)
	t.stopLoad = inBackground(ctx, t.load.run)
	t.whole(ctx)
	began := time.Now()
	for _, signal := range []syscall.Signal{syscall.SIGHUP, syscall.SIGKILL} {
		name := fmt.Sprint("queue", int(signal))
		t.writeSettings(strings.Replace(secondSettings, "reports", name, 1))
		t.abandonAtEachStep(ctx, "apply --settings kelpie.yaml", signal, 15)
		t.allServe(ctx, name)
		before := strings.Fields(t.nodeProcesses(ctx) + t.redisProcesses(ctx))
		t.abandonAtEachStep(ctx, "restart", signal, 15)
		same := 0
		for i, pid := range strings.Fields(t.nodeProcesses(ctx) + t.redisProcesses(ctx)) {
			if pid == before[i] {
				same++
			}
		}
		t.none("programs that have not restarted", same)
	}
	t.none("jobs that all this interrupted", len(t.calls.cut("", began)))
	t.nothingLost(ctx)
}

// abandonAtEachStep sends a signal within the first step that the command has not shown before. It then waits
// until all nodes take jobs, and goes on with the line that a host names.
func (t *three) abandonAtEachStep(ctx context.Context, args string, signal syscall.Signal, least int) {
	seen, began, what := map[string]bool{}, time.Now(), args
	signals, continued := 0, 0
	for !t.signalAfter(ctx, args, signal, func(line string) bool {
		isNew := isStep(line) && !seen[line]
		seen[line] = true
		if isNew {
			pause(ctx, rand.N(600*time.Millisecond))
		}
		return isNew
	}) {
		signals++
		pause(ctx, time.Second) // in which a drain would begin
		t.waitForNodes(ctx)
		var status struct{ Unfinished []string }
		check(json.Unmarshal([]byte(t.nodes[signals%3].sh(ctx, "kelpie machines --json")), &status))
		for _, line := range status.Unfinished {
			args = strings.TrimPrefix(line, "kelpie machines ")
			continued++
		}
	}
	notes := t.operate(ctx, "kelpie machines 2>&1 >/dev/null")
	t.add(fmt.Sprintf("%s: %v, in %s; %d times continued by %q", what, signal, round(time.Since(began)), continued, args),
		fmt.Sprint(signals, notes), fmt.Sprint("at least ", least), signals >= least && continued > signals/2 && notes == "")
}
