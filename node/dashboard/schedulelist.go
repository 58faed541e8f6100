package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The list of schedules answers the question "how was last night?". Schedules with a problem come first, and each
// row has a strip: a row of small cells for its recent runs and for the gaps in which no job ran. A crontab entry
// that runs on several hosts is stored as one schedule for each host, but gets a single row. schedules.go has the
// page of one schedule.

type schedulesView struct {
	List         listPage[scheduleRow]
	All, NeedYou int                // a crontab entry counts once for all its hosts
	NotInForce   []overview.Problem // problems of declared schedules that are not stored, and so have no row
}

type scheduleRow struct {
	queue.ScheduleInfo
	Problem *overview.Problem   // nil if it has none, or if that is silenced
	Strip   []view.RunOrGap     // its listed runs and its gaps, the oldest tick first
	Last    *queue.ScheduleRun  // the run of the latest tick
	listed  []queue.ScheduleRun // the runs of the strip, the newest first

	Hosts []scheduleRow // for a crontab entry on several hosts; the other fields describe the first host
}

// Host returns the host of a crontab entry, or "" for another schedule.
func (s scheduleRow) Host() string { return cronqueue.Host(s.Job.Queue) }

// Command returns the command of a crontab entry, or "" for another schedule.
func (s scheduleRow) Command() string { return view.CommandOf(s.ScheduleInfo) }

// ShownHosts returns the first 20 hosts. A search of the list shows each host in a row of its own.
func (s scheduleRow) ShownHosts() []scheduleRow { return firstOf(s.Hosts, 20) }

// ShownGaps returns the newest gaps of the strip, whose times are written below it.
func (s scheduleRow) ShownGaps() (gaps []*queue.ScheduleGap) {
	for _, cell := range s.Strip {
		if cell.Gap != nil {
			gaps = append(gaps, cell.Gap)
		}
	}
	return gaps[max(len(gaps)-3, 0):]
}

// HostsWithGaps counts the hosts that have a gap, because the strip shows only the first host.
func (s scheduleRow) HostsWithGaps() (n int) {
	for _, host := range s.Hosts {
		if len(host.Gaps) > 0 {
			n++
		}
	}
	return n
}

// PausedHosts counts the hosts on which the entry is paused.
func (s scheduleRow) PausedHosts() int {
	return len(where(s.Hosts, func(host scheduleRow) bool { return host.Paused }))
}

// Ticking returns the row whose next ticks are shown. For several hosts, that is the first one that is not paused.
func (s scheduleRow) Ticking() scheduleRow {
	if at := slices.IndexFunc(s.Hosts, func(host scheduleRow) bool { return !host.Paused }); at >= 0 {
		return s.Hosts[at]
	}
	return s
}

// RepeatOf returns the run that has repeated a dead run of the strip, or nil.
func (s scheduleRow) RepeatOf(run *queue.ScheduleRun) *queue.ScheduleRun {
	return repeatOfDead(s.listed, run)
}

// SickHosts counts the hosts with a problem.
func (s scheduleRow) SickHosts() int { return countSick(s.Hosts) }

func countSick(rows []scheduleRow) (n int) {
	for _, row := range rows {
		if row.Problem != nil {
			n++
		}
	}
	return n
}

// joinHosts merges the rows of the same crontab entry into one row, at the position of its first host.
func joinHosts(rows []scheduleRow) (joined []scheduleRow) {
	places := map[string]int{}
	for _, row := range rows {
		at, isKnown := places[row.Job.Kind]
		switch {
		case row.Host() == "":
			joined = append(joined, row)
		case !isKnown:
			places[row.Job.Kind] = len(joined)
			joined = append(joined, row)
		case joined[at].Hosts == nil:
			joined[at].Hosts = []scheduleRow{joined[at], row}
		default:
			joined[at].Hosts = append(joined[at].Hosts, row)
		}
	}
	return joined
}

// Later returns the two ticks after the next one.
func (s scheduleRow) Later() []time.Time { return firstOf(s.Upcoming, 3)[min(len(s.Upcoming), 1):] }

func schedulesPage(r *request) error {
	var v schedulesView
	for _, p := range r.snapshot().Problems {
		if p.Rule == overview.RuleSchedule && p.Schedule == "" {
			v.NotInForce = append(v.NotInForce, p)
		}
	}
	problems := r.snapshot().ScheduleProblems()
	var first, rest []scheduleRow
	for _, s := range r.snapshot().Schedules {
		if row := (scheduleRow{ScheduleInfo: s, Problem: problems[s.Name]}); row.Problem != nil {
			first = append(first, row)
		} else {
			rest = append(rest, row)
		}
	}
	each := append(first, rest...)
	rows := joinHosts(each)
	v.All, v.NeedYou = len(rows), countSick(rows)
	if r.value("q") != "" {
		rows = slices.DeleteFunc(each, func(s scheduleRow) bool { return !r.matchesSearch(s.Name, s.Job.Kind, s.Job.Queue) })
	}
	v.List, v.NotInForce = paginate(r, rows), firstOf(v.NotInForce, 5)
	r.addStrips(v.List.Rows)
	return r.render("schedules", "Schedules", v)
}

// addStrips reads the recent runs for the rows of one page. If that read fails, each row shows only its last run.
func (r *request) addStrips(rows []scheduleRow) {
	if len(rows) == 0 {
		return
	}
	records, key := make([]schedulestore.ScheduleRecord, len(rows)), crc32.NewIEEE()
	for i, row := range rows {
		records[i].Name, records[i].Queue = row.Name, row.Job.Queue
		fmt.Fprintln(key, row.Name, row.Job.Queue)
	}
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	runs, _ := overview.Cached(ctx, r.monitor, fmt.Sprint("runs ", key.Sum32()), func(ctx context.Context, c *queue.Client) (map[[2]string][]queue.ScheduleRun, error) {
		runs := map[[2]string][]queue.ScheduleRun{}
		for i, f := range schedulestore.Of(c).ReadFired(ctx, records, schedulestore.ListedRuns) {
			for _, run := range f.Runs {
				at := [2]string{records[i].Name, records[i].Queue}
				runs[at] = append(runs[at], run.ScheduleRun)
			}
		}
		return runs, nil
	})
	for i := range rows {
		row := &rows[i]
		listed := runs[[2]string{row.Name, row.Job.Queue}]
		if listed == nil {
			listed = row.Runs
		}
		row.listed = listed
		row.Strip = view.RunsAndGaps(listed, row.Gaps)
		slices.Reverse(row.Strip)
		// A wrong clock can have fired ticks that lie in the future. Such a run counts as the last run only if
		// there is no other. The margin of a minute is needed because the runs were read later than the snapshot.
		future := r.snapshot().At.Add(time.Minute)
		for _, cell := range row.Strip {
			if cell.Run != nil && (row.Last == nil || cell.Run.Tick.Before(future)) {
				row.Last = cell.Run
			}
		}
	}
}

// runOutcome returns the word for the outcome of a run, which is also the CSS class of its cell.
func runOutcome(r queue.ScheduleRun) string {
	if r.Expired {
		return "expired"
	}
	return cmp.Or(string(r.State), "deleted")
}
