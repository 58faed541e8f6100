package hosts

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

const (
	backlog, backlogQueue = 5_000_000, "backlog"
	keeperMemoryMB        = 40 // beside its program
)

// large switches the master, and then cuts the power and the master's file, with a large backlog.
func (t *three) large(ctx context.Context) {
	t.operate(ctx, installThree)
	t.connect(ctx)
	t.keeperMemory(ctx, "without jobs")
	one := queue.Request{Kind: "waits", Payload: []byte(`"` + strings.Repeat("x", 100) + `"`)}
	one.Queue = backlogQueue
	for range backlog / 5000 {
		for _, r := range t.client.EnqueueMany(ctx, slices.Repeat([]queue.Request{one}, 5000)) {
			check(r.Err)
		}
	}
	t.startLoad(ctx)
	master := t.settled(ctx)
	t.info("memory and files of Redis", master.sh(ctx, "/usr/share/kelpie/kelpie-redis cli info | grep -E '^(used_memory_human|aof_(current|base)_size)' | tr -d '\\r' | xargs"))

	began := time.Now()
	master.sh(ctx, "systemctl restart kelpie-redis")
	master = t.settled(ctx)
	t.info("from a stop of the master to a whole reserve", round(time.Since(began)))
	t.info("longest pause of work meanwhile", round(t.calls.longestPause(began)))
	t.keeperMemory(ctx, "after the switch")

	t.cutPowerAndFile(ctx, master)
	began = time.Now()
	await(ctx, "work", 10*time.Minute, time.Second, func() bool { t.waitForWork(ctx); return true })
	t.info("from the power to the first new job", round(time.Since(began)))
	t.holds("the master whose file was cut has stood back", t.settled(ctx) != master, "")
	t.info("from the power to a whole reserve", round(time.Since(began)))
	t.keeperMemory(ctx, "after the power cut")
	for _, h := range t.nodes {
		got := h.sh(ctx, "/usr/share/kelpie/kelpie-redis cli hlen 'kelpie:{%s}:jobs'", backlogQueue)
		t.add("waiting jobs on "+h.name, got, fmt.Sprint(backlog), got == fmt.Sprint(backlog))
		stops := h.sh(ctx, "journalctl --unit kelpie-keeper --output cat | grep -E 'stops|refuses' || :")
		t.holds("the keeper of "+h.name+" has taken nothing for a sickness", stops == "", stops)
	}
	t.nothingLost(ctx)
}

// settled is whole with time for long copies. It returns the master.
func (t *three) settled(ctx context.Context) (master *host) {
	await(ctx, "whole reserve", 10*time.Minute, time.Second, func() bool { master = t.whole(ctx)[0]; return true })
	return master
}

// cutPowerAndFile lets the master's file lose its end while all are off.
func (t *three) cutPowerAndFile(ctx context.Context, master *host) {
	master.put(ctx, "/etc/systemd/system/kelpie-redis.service.d/cut.conf", "root:root", "0644",
		"[Service]\nExecStartPre=+/bin/sh -c 'cd /var/lib/kelpie-redis; ! rm cut || truncate -s -50000 appendonlydir/*.incr.aof'\n")
	master.sh(ctx, "touch /var/lib/kelpie-redis/cut; sync")
	powerOff(ctx, t.nodes...)
	powerOn(ctx, t.nodes...)
}

func (t *three) keeperMemory(ctx context.Context, when string) {
	most := 0
	for _, h := range t.nodes {
		kB := h.sh(ctx, "awk '/^VmHWM/ { peak = $2 } /^RssFile/ { print peak - $2 }' /proc/%s/status", h.property(ctx, "kelpie-keeper", "MainPID"))
		most = max(most, must(strconv.Atoi(kB))>>10)
	}
	t.add("peak memory of a keeper "+when, fmt.Sprint(most, " MB"), fmt.Sprint("at most ", keeperMemoryMB, " MB"), most <= keeperMemoryMB)
}
