package browser

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// pastClock is a hook of a Redis client. The calls of that client see the time now, and not the time of Redis.
type pastClock struct{ now time.Time }

func (c *pastClock) DialHook(next redis.DialHook) redis.DialHook { return next }

func (c *pastClock) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer c.edit(cmd)()
		return next(ctx, cmd)
	}
}

func (c *pastClock) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			defer c.edit(cmd)()
		}
		return next(ctx, cmds)
	}
}

// edit changes a command before it is sent. The function that it returns changes the reply.
func (c *pastClock) edit(cmd redis.Cmder) func() {
	switch args := cmd.Args(); cmd.Name() {
	case "time":
		return func() { cmd.(*redis.TimeCmd).SetVal(c.now) }
	case "evalsha":
		args[1] = strings.Repeat("0", 40) // Redis lacks this script, so the client sends the text
	case "eval":
		args[1] = strings.Replace(fmt.Sprint(args[1]), "call('TIME')", fmt.Sprintf("{'%d', '0'}", c.now.Unix()), 1)
	}
	return func() {}
}

// playOutage plays a night that begins at midnight and ends with the tick of 08:00. Three hourly schedules complete
// all their runs, but no node runs between the tick of midnight and 04:30.
func playOutage(t *testing.T, s *shop, midnight time.Time) {
	ctx, clock := t.Context(), &pastClock{midnight.Add(-150 * time.Minute)}
	rdb := redis.NewClient(must(redis.ParseURL(s.redis)))
	defer rdb.Close()
	rdb.AddHook(clock)
	client := must(queue.New(rdb, queue.Options{Prefix: prefix}))
	defer client.Close()
	for _, hourly := range []queue.Schedule{
		{Name: "hourly-plain", Job: queue.Request{Kind: "plain", JobOptions: queue.JobOptions{Queue: "night"}}},
		{Name: "hourly-watched", Expect: queue.ExpectAuto, Job: queue.Request{Kind: "watched", JobOptions: queue.JobOptions{Queue: "night"}}},
		{Name: "hourly-entry.db1", Expect: queue.ExpectAuto, Job: queue.Request{Kind: "hourly-entry", JobOptions: queue.JobOptions{Queue: "kelpie.cron.db1"}}},
	} {
		hourly.Cron = fmt.Sprint(midnight.Minute(), " * * * *")
		check(t, client.SetSchedule(ctx, hourly))
	}
	sweeper, session := scheduler.New(client, zerolog.Nop(), &scheduler.Counters{}), must(jobrun.NewSession(store.Of(client), "db1-night"))
	for _, hour := range []float64{-2, -1, 0, 4.5, 5, 6, 7, 8} {
		clock.now = midnight.Add(time.Duration(hour * float64(time.Hour)))
		must(sweeper.Step(ctx, 1))
		for _, name := range []string{"night", "kelpie.cron.db1"} {
			for _, c := range must(session.Fetch(ctx, name, jobrun.Fetch{Want: 10})).Claims {
				must(session.Fetch(ctx, name, jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("db1", nil)}}))
			}
		}
	}
}

func TestTheGapOfAnOutageShowsHoursLater(t *testing.T) {
	midnight, morning := time.Now().UTC().Add(-8*time.Hour-10*time.Minute).Truncate(time.Minute), atRoot
	morning.past = func(t *testing.T, s *shop) { playOutage(t, s, midnight) }
	b := start(t, morning, false)
	b.run("list", func(b browser) {
		b.open("/schedules")
		b.see("0 of 6 need you")
		const strip = "completed completed completed missed completed completed completed completed completed"
		b.until(`[...document.querySelectorAll("td.last:has(.missed)")].filter(cell =>
			[...cell.querySelectorAll(".strip a")].map(a => a.className).join(" ") == "` + strip + `" &&
			/No run from .*\d\d:\d\d to .*\d\d:\d\d \(3 ticks\)/.test(cell.innerText)).length == 3`)
		b.inspect("outage")
	})
	b.run("schedule", func(b browser) {
		b.open("/schedules/hourly-plain")
		b.see("3 ticks missed, up to")
		b.until(`document.querySelectorAll("#runs tbody tr")[5].innerText.includes("no run")`)
		b.inspect("outage-runs")
	})
}
