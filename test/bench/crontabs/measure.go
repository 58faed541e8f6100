package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file contains the steps of the measurement. Each prints its own figures.

// usage is what Redis and the nodes have consumed up to a time. It counts CPU time and not elapsed time, because
// the agents compete with them for the processors of this machine.
type usage struct {
	at           time.Time
	redis, nodes float64 // seconds of CPU; for the nodes, the sum
	commands     float64
	redisMB      float64
	nodeMB       float64 // the resident memory of the largest node
}

func (f *fleet) usage(ctx context.Context) usage {
	info := f.rdb.InfoMap(ctx).Val()
	u := usage{
		at: time.Now(), redis: number(info["CPU"]["used_cpu_sys"]) + number(info["CPU"]["used_cpu_user"]),
		commands: number(info["Stats"]["total_commands_processed"]), redisMB: number(info["Memory"]["used_memory"]) / 1e6,
	}
	for _, node := range f.nodes {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", node.PID())) // empty while the nodes are stopped
		if fields := strings.Fields(string(stat)); len(fields) > 23 {
			const ticksPerSecond = 100
			u.nodes += (number(fields[13]) + number(fields[14])) / ticksPerSecond
			u.nodeMB = max(u.nodeMB, number(fields[23])*float64(os.Getpagesize())/1e6)
		}
	}
	return u
}

func number(text string) float64 {
	n, _ := strconv.ParseFloat(text, 64)
	return n
}

// costSince describes the work of Redis and the nodes since an earlier reading.
func (f *fleet) costSince(ctx context.Context, before usage) string {
	now := f.usage(ctx)
	return fmt.Sprintf("in %.0f s, Redis used %.1f s of CPU for %.0f commands, and the nodes together %.1f s",
		now.at.Sub(before.at).Seconds(), now.redis-before.redis, now.commands-before.commands, now.nodes-before.nodes)
}

func sleepUntil(ctx context.Context, t time.Time) error { return history.Sleep(ctx, time.Until(t)) }

func (f *fleet) measureSync(ctx context.Context) error {
	before := f.usage(ctx)
	if err := f.startAgents(); err != nil {
		return err
	}
	key := store.Of(f.jobs).Keys.Shared("schedules")
	for f.rdb.HLen(ctx, key).Val() < int64(f.hosts*f.entries) {
		if time.Until(f.one) < time.Minute {
			return fmt.Errorf("only %d schedules were set in time; raise -sync", f.rdb.HLen(ctx, key).Val())
		}
		if err := history.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	fmt.Println("first start of all agents:", f.costSince(ctx, before))
	return nil
}

func (f *fleet) measureIdle(ctx context.Context) error {
	if err := sleepUntil(ctx, f.one.Add(-55*time.Second)); err != nil {
		return err
	}
	before := f.usage(ctx)
	err := sleepUntil(ctx, f.one.Add(-5*time.Second))
	now := f.usage(ctx)
	fmt.Printf("idle: %s; Redis has %.0f MB, and the largest node %.0f MB\n", f.costSince(ctx, before), now.redisMB, now.nodeMB)
	return err
}

func (f *fleet) measureTicks(ctx context.Context) error {
	for _, tick := range []time.Time{f.one, f.all} {
		if err := sleepUntil(ctx, tick.Add(-time.Second)); err != nil {
			return err
		}
		before := f.usage(ctx)
		if err := sleepUntil(ctx, tick.Add(49*time.Second)); err != nil {
			return err
		}
		cost := f.costSince(ctx, before)
		late, err := f.describeLateness(tick)
		if err != nil {
			return err
		}
		fmt.Printf("one tick: %s; %s\n", late, cost)
	}
	return nil
}

// measureLists prints how long the first of three reads takes, and the slowest of the other two. The dashboard reads
// the schedules in the background, and begins with that at its first request. So a read counts as done only once the
// answer names the last entry.
func (f *fleet) measureLists(ctx context.Context) error {
	page := func(path string) func() (string, error) {
		return func() (string, error) { return f.get(ctx, f.addresses[0], path) }
	}
	lists := []struct {
		name string
		read func() (string, error)
		took []time.Duration
	}{
		{name: "the page of schedules", read: page("/schedules")},
		{name: "GET /v1/schedules", read: page("/v1/schedules")},
		{name: "kelpie schedules list", read: func() (string, error) {
			cmd := exec.CommandContext(ctx, f.kelpie, "schedules", "list", "--redis", f.redis.URL())
			cmd.Env = append(os.Environ(), "KELPIE_CONFIG=off")
			out, err := cmd.Output()
			return string(out), err
		}},
	}
	for i := range 3 * len(lists) {
		list, began := &lists[i%len(lists)], time.Now()
		for {
			text, err := list.read()
			if strings.Contains(text, fmt.Sprint("entry", f.entries-1)) {
				break
			}
			if time.Since(began) > listsWithin {
				err = fmt.Errorf("the entries are not listed after %v", listsWithin)
			}
			if err := errors.Join(err, history.Sleep(ctx, 200*time.Millisecond)); err != nil {
				return fmt.Errorf("%s: %w", list.name, err)
			}
		}
		list.took = append(list.took, time.Since(began))
	}
	for _, l := range lists {
		fmt.Printf("%s: %.2f s the first time, then at most %.2f s\n", l.name, l.took[0].Seconds(), slices.Max(l.took[1:]).Seconds())
	}
	fmt.Println("messages so far:", f.takeMessages())
	return nil
}

// get returns the body of a node's answer.
func (f *fleet) get(ctx context.Context, address, path string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return "", err
	}
	r.Header.Set("Authorization", "Bearer "+f.token)
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK || answer.Request.URL.Path != path {
		return "", fmt.Errorf("GET %s: %s at %s", path, answer.Status, answer.Request.URL.Path)
	}
	return string(body), err
}

// measureOutage stops the nodes from 10 s before the first tick of the outage until 50 s after the last one.
func (f *fleet) measureOutage(ctx context.Context) error {
	last := f.outage[len(f.outage)-1]
	if err := sleepUntil(ctx, f.outage[0].Add(-10*time.Second)); err != nil {
		return err
	}
	f.stopNodes()
	if err := sleepUntil(ctx, last.Add(50*time.Second)); err != nil {
		return err
	}
	late, err := f.describeLateness(last)
	if err != nil {
		return err
	}
	fmt.Println("one tick without nodes:", late)
	before := f.usage(ctx)
	if err := f.startNodes(ctx); err != nil {
		return err
	}
	// Reading all schedules costs Redis too, so it is done only every 10 s.
	for unreported := 1; unreported > 0; {
		if time.Since(before.at) > reportsWithin {
			return fmt.Errorf("%d schedules are not reported after %v", unreported, reportsWithin)
		}
		if err := history.Sleep(ctx, 10*time.Second); err != nil {
			return err
		}
		all, err := f.jobs.Schedules(ctx)
		if err != nil {
			return err
		}
		unreported = len(slices.DeleteFunc(all, func(s queue.ScheduleInfo) bool { return isReported(s, last) }))
	}
	fmt.Printf("reports after %d minutes without nodes: %s\n", f.outageMinutes, f.costSince(ctx, before))
	err = history.Sleep(ctx, messagesWithin)
	fmt.Printf("until %v later: %s\nmessages since the outage: %s\n", messagesWithin, f.costSince(ctx, before), f.takeMessages())
	return err
}

// isReported reports whether the nodes know that the last tick has succeeded, and that no tick was missed.
func isReported(s queue.ScheduleInfo, last time.Time) bool {
	hasCompleted := func(run queue.ScheduleRun) bool { return run.Tick.Equal(last) && run.State == queue.Completed }
	return len(s.Gaps) == 0 && slices.ContainsFunc(s.Runs, hasCompleted)
}

// start is one run of an entry on one host.
type start struct {
	entry string // HOST.NUMBER
	tick  time.Time
	late  float64 // seconds
}

func (f *fleet) readStarts() (all []start, _ error) {
	uptime, errUptime := os.ReadFile("/proc/uptime")
	seconds, _, _ := strings.Cut(string(uptime), " ")
	booted := time.Now().Add(-time.Duration(number(seconds) * float64(time.Second)))
	text, err := os.ReadFile(filepath.Join(f.state, "starts"))
	if err := errors.Join(err, errUptime); err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		var s start
		var due string
		var sinceBoot float64
		_, errFields := fmt.Sscan(line, &s.entry, &due, &sinceBoot)
		s.tick, err = time.Parse(time.RFC3339, due)
		if err := errors.Join(errFields, err); err != nil {
			return nil, fmt.Errorf("the start %q: %w", line, err)
		}
		s.late = sinceBoot - s.tick.Sub(booted).Seconds()
		all = append(all, s)
	}
	return all, nil
}

func (f *fleet) describeLateness(tick time.Time) (string, error) {
	starts, err := f.readStarts()
	var late []float64
	for _, s := range starts {
		if s.tick.Equal(tick) {
			late = append(late, s.late)
		}
	}
	if len(late) == 0 {
		return "", errors.Join(fmt.Errorf("no entry has started for the tick %v", tick), err)
	}
	slices.Sort(late)
	return fmt.Sprintf("%d runs started, half of them within %.2f s and the last after %.2f s", len(late), late[len(late)/2], late[len(late)-1]), nil
}

// checkRuns returns an error unless each tick of each entry has run exactly once.
func (f *fleet) checkRuns() error {
	starts, err := f.readStarts()
	distinct, want := map[string]bool{}, 0
	for _, s := range starts {
		distinct[fmt.Sprint(s.entry, " ", s.tick.Unix())] = true
	}
	for entry := range f.entries {
		want += f.hosts * len(f.ticksOf(entry))
	}
	lost, doubled := want-len(distinct), len(starts)-len(distinct)
	fmt.Printf("%d ticks: %d lost, %d run twice\n", want, lost, doubled)
	if lost != 0 || doubled != 0 {
		return errors.Join(errors.New("not each tick has run once"), err)
	}
	return err
}
