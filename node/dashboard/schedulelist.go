package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

type schedulesView struct {
	List       listPage[scheduleRow]
	NeedYou    int
	NotInForce []overview.Problem // they have no row
}

type scheduleRow struct {
	queue.ScheduleInfo
	Problem *overview.Problem   // nil if it has none, or if that is silenced
	Strip   []queue.ScheduleRun // its listed runs, the oldest first
	Last    *queue.ScheduleRun
}

// Later returns the two ticks after the next one.
func (s scheduleRow) Later() []time.Time { return firstOf(s.Upcoming, 3)[min(len(s.Upcoming), 1):] }

// schedulesPage answers "how was last night?", so the schedules that need an operator come first.
func schedulesPage(r *request) error {
	var v schedulesView
	problems := map[string]*overview.Problem{}
	for _, p := range r.snapshot().Problems {
		if p.Rule == overview.RuleSchedule && p.Schedule != "" {
			problems[p.Schedule] = &p
		} else if p.Rule == overview.RuleSchedule {
			v.NotInForce = append(v.NotInForce, p)
		}
	}
	var first, rest []scheduleRow
	for _, s := range r.snapshot().Schedules {
		switch row := (scheduleRow{ScheduleInfo: s, Problem: problems[s.Name]}); {
		case !r.matchesSearch(s.Name, s.Job.Kind, s.Job.Queue):
		case row.Problem != nil:
			first = append(first, row)
		default:
			rest = append(rest, row)
		}
	}
	v.List, v.NeedYou, v.NotInForce = paginate(r, append(first, rest...)), len(problems), firstOf(v.NotInForce, 5)
	r.addStrips(v.List.Rows)
	return r.render("schedules", "Schedules", v)
}

// addStrips reads the listed runs of the rows of one page. After an error a row has only its last run.
func (r *request) addStrips(rows []scheduleRow) {
	if len(rows) == 0 {
		return
	}
	records, key := make([]store.ScheduleRecord, len(rows)), crc32.NewIEEE()
	for i, row := range rows {
		records[i].Name, records[i].Queue = row.Name, row.Job.Queue
		fmt.Fprintln(key, row.Name, row.Job.Queue)
	}
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	runs, _ := overview.Cached(ctx, r.monitor, fmt.Sprint("runs ", key.Sum32()), func(ctx context.Context, c *queue.Client) (map[[2]string][]queue.ScheduleRun, error) {
		runs := map[[2]string][]queue.ScheduleRun{}
		for i, f := range c.Store().ReadFired(ctx, records, store.ListedRuns) {
			for _, run := range slices.Backward(f.Runs) {
				at := [2]string{records[i].Name, records[i].Queue}
				runs[at] = append(runs[at], run.ScheduleRun)
			}
		}
		return runs, nil
	})
	for i := range rows {
		row := &rows[i]
		row.Strip = runs[[2]string{row.Name, row.Job.Queue}]
		if row.Strip == nil {
			row.Strip = row.Runs
		}
		if len(row.Strip) > 0 {
			row.Last = &row.Strip[len(row.Strip)-1]
		}
	}
}

// runOutcome returns the word for a run, which is also the class of its cell.
func runOutcome(r queue.ScheduleRun) string {
	if r.Expired {
		return "expired"
	}
	return cmp.Or(string(r.State), "deleted")
}
