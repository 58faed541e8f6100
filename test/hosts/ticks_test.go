package hosts

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// notesTick is a crontab entry of each minute that appends its tick to a file.
const notesTick = "* * * * * root echo $KELPIE_JOB_DUE_AT >>/root/%s"

// The names of two such entries, which are also the names of their files.
const (
	onEachHost = "each"
	onAnyHost  = "any"
)

func (b *testbed) awaitSchedule(ctx context.Context, name string) {
	await(ctx, "schedule "+name, time.Minute, 200*time.Millisecond, func() bool { return must(b.client.Schedule(ctx, name)).Name == name })
}

// addLine gives a host a crontab with one line, and waits for its schedule.
func (b *testbed) addLine(ctx context.Context, h *host, name, options, line string) {
	h.put(ctx, "/etc/kelpie-cron/cron.d/"+name, "root:root", "0644", "# kelpie: name="+name+" "+options+"\n"+line+"\n")
	b.awaitSchedule(ctx, name+"."+h.name)
}

// startTicks gives all hosts the entries onEachHost and onAnyHost, and waits for their first tick.
func (b *testbed) startTicks(ctx context.Context) {
	tryAll(b.nodes, func(h *host) {
		h.put(ctx, "/etc/kelpie-cron/cron.d/"+onAnyHost, "root:root", "0644", fmt.Sprintf("# kelpie: name=%s on=any\n"+notesTick+"\n", onAnyHost, onAnyHost))
		b.addLine(ctx, h, onEachHost, "", fmt.Sprintf(notesTick, onEachHost))
	})
	b.awaitSchedule(ctx, onAnyHost)
	b.awaitNextTick(ctx)
}

// ticksOf returns the ticks that an entry has run on some hosts, sorted.
func ticksOf(ctx context.Context, entry string, hosts ...*host) (all []time.Time) {
	for _, h := range hosts {
		for text := range strings.FieldsSeq(h.sh(ctx, "cat /root/%s 2>/dev/null || :", entry)) {
			all = append(all, must(time.Parse(time.RFC3339, text)).UTC())
		}
	}
	slices.SortFunc(all, time.Time.Compare)
	return all
}

// awaitNextTick waits until each host has run a tick of the entry onEachHost that is still in the future now.
func (b *testbed) awaitNextTick(ctx context.Context) {
	since := time.Now()
	for _, h := range b.nodes {
		await(ctx, "tick on "+h.name, 2*time.Minute, time.Second, func() bool { return slices.ContainsFunc(ticksOf(ctx, onEachHost, h), since.Before) })
	}
}

// eachTickRanOnce checks that sorted ticks have one tick for each minute from the first to the last.
func (b *testbed) eachTickRanOnce(where string, ticks []time.Time) {
	due := int(ticks[len(ticks)-1].Sub(ticks[0]).Minutes()) + 1
	b.add("ticks that have run on "+where, fmt.Sprint(len(ticks)), fmt.Sprint(due, ", each once"), len(ticks) == due && len(slices.Compact(ticks)) == due)
}

// changeReleaseAtTick calls rollOut shortly before a tick, so that nodes and agents of both releases meet at that tick.
// It returns once all agents run the new program.
func (b *testbed) changeReleaseAtTick(ctx context.Context, rollOut func()) {
	const lead = 15 * time.Second // less than a rollout takes
	agents := map[*host]string{}
	for _, h := range b.nodes {
		agents[h] = h.property(ctx, "kelpie-cron", "MainPID")
	}
	tick := time.Now().Add(lead).Truncate(time.Minute).Add(time.Minute)
	pause(ctx, time.Until(tick.Add(-lead)))
	rollOut()
	b.holds("a tick was due during the rollout", time.Now().After(tick), "")
	for h, agent := range agents {
		h.awaitNextAgent(ctx, agent)
	}
}

// noTickLostOrDoubled waits for one more tick, and then checks all ticks since startTicks.
func (b *testbed) noTickLostOrDoubled(ctx context.Context) {
	b.awaitNextTick(ctx)
	for _, h := range b.nodes {
		b.eachTickRanOnce(h.name, ticksOf(ctx, onEachHost, h))
	}
	last := slices.MaxFunc(ticksOf(ctx, onEachHost, b.nodes...), time.Time.Compare)
	await(ctx, "tick of the entry with on=any", time.Minute, time.Second, func() bool { return slices.Contains(ticksOf(ctx, onAnyHost, b.nodes...), last) })
	b.eachTickRanOnce("any host", ticksOf(ctx, onAnyHost, b.nodes...))
}
