package flows

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
)

// This file keeps a running flow going while Redis is out of memory. A full Redis rejects ordinary enqueues, but
// the flow's own payloads take memory that is freed only when its jobs complete. So passes (pass.go) bypass the
// memory limit, and keep at most flowrules.MaxOpenIfFull (100) unfinished jobs of the flow in the queues.
//
// Example: a step has 700 jobs. A pass takes the first 500, and Redis rejects their enqueue. The record counts
// these 500 as sent, although they are in no queue. The next scan (the periodic check of all unfinished jobs)
// finds them missing, enqueues 100 and counts 400 as missing. As jobs end, further scans enqueue more. The last
// 200 jobs wait until no job is missing any more.

// noteFull remembers that a queue has rejected jobs for lack of memory, so that isFull checks this queue from
// now on.
func (r *Runner) noteFull(queue string) { r.full.Store(queue, true) }

// isFull reports whether the Redis of one of the flow's queues is out of memory. It asks only about the queues
// that have rejected jobs, so that a normal pass needs no extra call. It forgets a queue whose Redis has memory
// again.
func (p *pass) isFull(ctx context.Context) bool {
	return slices.ContainsFunc(p.queues(), func(name string) bool {
		_, full := p.runner.full.Load(name)
		if !full {
			return false
		}
		answered := p.onQueue(ctx, name, func(ctx context.Context) (err error) {
			full, err = p.store.IsFull(ctx, name)
			return err
		})
		if answered && !full {
			p.runner.full.Delete(name)
		}
		return full
	})
}

// admit drops from p.Enqueue the jobs for which a full Redis has no room. It keeps all new jobs, because choose
// has limited their number already. Of the jobs that an earlier pass has taken and that are missing from their
// queues, it keeps as many as fit, and the flow counts the rest as missing.
//
// Each missing job must be counted only once in a scan. So admit considers only the jobs that the scan has
// passed in this pass. It drops any other missing job, such as a hinted job, and the scan comes to that job
// later.
func (p *pass) admit() {
	if !p.full {
		p.Missing, p.Scan.Missing = 0, 0 // this pass may enqueue jobs that were counted as missing
		return
	}
	var admitted, missing []flowrules.Job
	for _, j := range p.Enqueue {
		switch {
		case slices.Contains(p.unsent, j.Number):
			admitted = append(admitted, j)
		case slices.Contains(p.scanned, j.Number) && !p.isOnLaterPage(j.Number):
			missing = append(missing, j)
		}
	}
	p.Enqueue = append(missing[:p.Admit(len(missing))], admitted...)
}

// isOnLaterPage reports whether the next pages of the current scan cover a job's number. That is also true for a
// job of this pass's page that decide has left for later. It is valid once advance has set p.scanGoesOn.
func (p *pass) isOnLaterPage(n flowrules.Number) bool { return p.scanGoesOn && n >= p.scanTo }

// nextPass returns the time at which the flow needs its next pass, even if none of its jobs ends.
//
// On a full Redis, only a scan enqueues the missing jobs. So if this pass has recorded changes and there is room
// for at least 50 jobs again, nextPass makes the scan due at once, instead of letting the queues run empty.
func (p *pass) nextPass() int64 {
	if !p.full {
		return p.NextPass(p.now, false)
	}
	if p.Missing > 0 && len(p.Writes) > 0 && p.Room() >= flowrules.MaxOpenIfFull/2 {
		p.Scan.At = min(p.Scan.At, p.now)
	}
	return p.NextPass(p.now, p.RoomForNew() == 0)
}
