package slots

import "time"

// A node can have more workers than its machine has resources for. For example, a job that runs a program cannot
// start while the process has no file descriptor left. Such a job returns to its queue, and the node would claim
// and return it again at once. So the pool throttles itself: for 5 s it has only as many slots as there are jobs
// that did start.

const (
	// throttleFor is how long a pool stays throttled. The node then tries all its workers again, so a lasting
	// shortage makes it return at most one job for each worker in this time.
	throttleFor = 5 * time.Second

	// newShortageAfter is the time without a throttle after which the next one counts as a new shortage.
	newShortageAfter = 10 * time.Minute
)

// throttle is a temporary limit below the number of workers.
type throttle struct {
	isOn  bool
	slots int
	began time.Time // when the latest throttle began
}

// Throttle notes that a job could not start beside the jobs that are running. Call it before that job releases
// its slot. Suppose that 400 jobs have got a slot, and 230 of them call Throttle: the pool then has 170 slots
// until throttleFor has passed. isNew is true for the first call of a shortage.
func (p *Pool) Throttle() (isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := &p.throttle
	if !t.isOn {
		isNew = t.began.IsZero() || time.Since(t.began) > newShortageAfter
		*t = throttle{isOn: true, slots: p.workers, began: time.Now()}
		time.AfterFunc(throttleFor, p.endThrottle)
	}
	t.slots = min(t.slots, max(p.Running()-1, 0))
	p.setSize()
	return isNew
}

func (p *Pool) endThrottle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.throttle.isOn = false
	p.setSize()
	p.offer()
}

// setSize computes how many slots the pool has at present. The caller holds mu.
func (p *Pool) setSize() {
	p.size = p.workers
	if p.throttle.isOn {
		p.size = min(p.workers, p.throttle.slots)
	}
}
