package notifier

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// host has one line, and acts as the agent of kelpie cron does. Its runs are the ledger of what has
// really happened. All times are seconds after the start of the night.
type host struct {
	*night
	name, kind string
	period     int // 60 with overlap allow, or more with overlap skip

	offUntil, cutUntil int // it starts nothing, or it reaches no node
	limitUntil         int // it polls, but gets no job
	failsUntil         int
	failsWith          string // the error of a failed run, if it is not "disk full"
	nextTakes          int    // how long the next run takes

	jumpedUntil   int // how far the clock of Redis has ever been ahead
	wasJumpedOver map[int]bool

	runs      []*hostRun
	skipped   map[int]bool
	byClock   bool // the last job came too early
	early     []*jobrun.Claim
	owesTicks bool // the nodes may not know all its ticks
	inTouch   int  // for how many steps it has reached the nodes
	reports   int
}

type hostRun struct {
	tick, start, end int
	listedAt         int // when a job has last begun to stand for it
	fails            bool
	claims           []*jobrun.Claim // that wait for its end
	settledBy        *jobrun.Claim
	wasGivenUp       bool // its lease has run out
}

func (h *host) queue() string    { return cronqueue.Of(h.name) }
func (h *host) schedule() string { return h.kind + "." + h.name }
func (h *host) isOn() bool       { return h.now >= h.offUntil }
func (h *host) reaches() bool    { return h.isOn() && h.now >= h.cutUntil && h.now >= h.downUntil }

func (h *host) runOf(tick int) *hostRun {
	if i := slices.IndexFunc(h.runs, func(r *hostRun) bool { return r.tick == tick }); i >= 0 {
		return h.runs[i]
	}
	return nil
}

// blocker returns the open run that makes the line skip its ticks, or nil.
func (h *host) blocker() *hostRun {
	if n := len(h.runs); h.period > 60 && n > 0 && h.runs[n-1].end > h.now {
		return h.runs[n-1]
	}
	return nil
}

func (h *host) start(tick int) *hostRun {
	r := &hostRun{tick: tick, start: h.now, end: h.now + h.nextTakes, fails: h.now < h.failsUntil}
	h.runs, h.nextTakes = append(h.runs, r), 0
	return r
}

func (h *host) fetch(x jobrun.Fetch) []*jobrun.Claim {
	got, err := h.session.Fetch(h.ctx, h.queue(), x)
	h.check(err)
	return got.Claims
}

func (h *host) settle(r *jobrun.Result) { h.fetch(jobrun.Fetch{Settle: []*jobrun.Result{r}}) }

func (h *host) step() {
	isTick := h.now%h.period == 0 && h.isOn()
	if isTick && h.blocker() != nil {
		h.skipped[h.now] = true
	}
	if h.ahead > 0 {
		h.jumpedUntil = max(h.jumpedUntil, h.now+h.ahead)
	}
	h.wasJumpedOver[h.now] = h.now <= h.jumpedUntil
	if h.reaches() {
		h.inTouch++
		h.talk()
	} else {
		h.inTouch, h.owesTicks = 0, true
		h.loseLeases()
	}
	if isTick && (!h.reaches() || h.byClock) && !h.skipped[h.now] && h.runOf(h.now) == nil {
		h.start(h.now)
		h.owesTicks = true
	}
}

func (h *host) talk() {
	if h.inTouch > 1 && h.owesTicks {
		h.report()
	}
	claims := h.early
	if h.now >= h.limitUntil {
		claims = append(claims, h.fetch(jobrun.Fetch{Want: 50})...)
	}
	h.early = nil
	for _, c := range claims {
		h.take(c)
	}
	for _, r := range h.runs {
		for ; len(r.claims) > 0 && r.end <= h.now; r.claims = r.claims[1:] {
			var err error
			if r.fails {
				err = errors.New(cmp.Or(h.failsWith, "disk full"))
			}
			r.settledBy = r.claims[0]
			h.settle(r.settledBy.Settle("a", err))
		}
	}
}

func (h *host) take(c *jobrun.Claim) {
	tick := int(c.DueAt.Sub(dusk).Seconds())
	r := h.runOf(tick)
	switch expired := c.Expired("a"); {
	case expired != nil:
		h.settle(expired)
		return
	case tick > h.now && tick <= h.now+60:
		h.early = append(h.early, c)
		return
	case tick > h.now:
		h.byClock = true
		_, err := h.client.Cancel(h.ctx, h.queue(), c.ID)
		h.check(err)
		h.settle(c.Settle("a", errors.New("too early")))
		return
	case r == nil && h.blocker() != nil:
		r = h.blocker()
	case r == nil:
		r = h.start(tick)
	}
	h.byClock = h.byClock && cronqueue.IsReport(c.ID)
	if len(r.claims) == 0 {
		r.listedAt = h.now
	}
	r.claims = append(r.claims, c)
}

// loseLeases does what a node does when a lease has run out.
func (h *host) loseLeases() {
	for _, r := range h.runs {
		if len(r.claims) > 0 && h.now >= h.downUntil && h.now >= h.leftAt[h.name]+300 {
			h.settle(jobrun.Vanished(r.claims[0], "a", false, 5*time.Minute))
			r.claims, r.wasGivenUp = nil, true
		}
	}
}

// report tells of the handled ticks, and asks for jobs for the newest run and the newest failure.
func (h *host) report() {
	var report schedulestore.HostReport
	for tick := h.period; tick <= h.now; tick += h.period {
		switch n := len(report.Handled); {
		case h.runOf(tick) == nil && !h.skipped[tick]:
		case n > 0 && report.Handled[n-1].Last.Equal(at(tick-h.period)):
			report.Handled[n-1].Last = at(tick)
		default:
			report.Handled = append(report.Handled, cronqueue.Span{First: at(tick), Last: at(tick)})
		}
	}
	var newest, failure *hostRun
	for _, r := range h.runs {
		if r.end <= h.now {
			newest = r
		}
		if r.end <= h.now && r.fails {
			failure = r
		}
	}
	if newest != nil && !newest.fails {
		report.Completed = at(newest.tick)
	}
	if newest != nil && !slices.ContainsFunc(h.runs, func(r *hostRun) bool { return r.end > h.now }) {
		report.IdleSince = at(newest.end)
	}
	info, err := h.client.Schedule(h.ctx, h.schedule())
	h.check(err)
	isComplete, err := schedulestore.Of(h.client).TakeHostReport(h.ctx, h.queue(), h.schedule(), report)
	h.check(err)
	h.owesTicks = !isComplete
	for _, r := range h.runs {
		isListed := slices.ContainsFunc(info.Runs, func(l queue.ScheduleRun) bool { return l.Tick.Equal(at(r.tick)) })
		isStillActive := r.settledBy != nil && slices.ContainsFunc(info.Runs, func(l queue.ScheduleRun) bool { return l.JobID == r.settledBy.ID && l.State == queue.Active })
		isUnknown := r.settledBy == nil || (!isListed && at(r.tick).After(queuecontrol.Private.Watch(&info).Settled))
		needsOwnJob := r == newest || r == failure || r.end > h.now || r.wasGivenUp
		switch {
		case len(r.claims) > 0:
		case isStillActive:
			r.claims = []*jobrun.Claim{r.settledBy}
		case isUnknown && needsOwnJob:
			h.reports++
			_, err := queuecontrol.Private.RunSchedule(h.ctx, h.client, h.schedule(), at(r.tick), &jobdata.Keyed{ID: fmt.Sprint(cronqueue.ReportPrefix, h.reports), Digest: "0"})
			h.check(err)
		}
	}
}
