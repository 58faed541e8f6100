package flows

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
)

// noteFull remembers that a queue has refused jobs for lack of memory.
func (r *Runner) noteFull(queue string) { r.full.Store(queue, true) }

// isFull reports whether the Redis of one of the flow's queues is full. It asks only about queues
// that have refused jobs.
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

// admit keeps those jobs of Enqueue that fit on a full Redis. choose has limited the new ones. A
// missing job waits for the scan, which counts each of them once.
func (p *pass) admit() {
	if !p.full {
		p.Missing, p.Scan.Missing = 0, 0 // this pass may enqueue jobs that were counted
		return
	}
	var admitted, missing []flowrules.Job
	for _, j := range p.Enqueue {
		switch {
		case slices.Contains(p.unsent, j.Number):
			admitted = append(admitted, j)
		case slices.Contains(p.scanned, j.Number) && (!p.scanGoesOn || j.Number < p.scanTo):
			missing = append(missing, j)
		}
	}
	p.Enqueue = append(missing[:p.Admit(len(missing))], admitted...)
}

// nextPass returns when the flow needs a pass, even if none of its jobs ends.
func (p *pass) nextPass() int64 {
	if !p.full {
		return p.NextPass(p.now, false)
	}
	if p.Missing > 0 && len(p.Writes) > 0 && p.Room() >= flowrules.MaxOpenIfFull/2 {
		p.Scan.At = min(p.Scan.At, p.now)
	}
	return p.NextPass(p.now, p.RoomForNew() == 0)
}
