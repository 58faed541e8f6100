package load

import (
	"slices"
	"time"
)

// A node prefetches jobs only if they are short and many of them wait. A steady load rarely gives it that chance,
// so a scenario can ask for bursts: many jobs of 2 to 14 ms that are enqueued at the same moment.

// The jobs of a burst.
const (
	shortestInBurst, longestInBurst = 2 * time.Millisecond, 14 * time.Millisecond

	onceInBurst = 10 // jobs per thousand that get only one attempt
)

// burst draws short jobs for the queues that the nodes serve themselves.
func (p *planner) burst(at time.Duration) {
	queues := slices.DeleteFunc(slices.Clone(p.s.Queues), func(q string) bool { return q == p.s.PullQueue })
	for i := range p.s.BurstJobs {
		d := &draft{Item: Item{
			Producer: i%p.w.Producers + 1, At: at, Verb: Enqueue, By: ByLibrary,
			Queue: queues[p.rand.IntN(len(queues))], Max: most, Backoff: shortBackoff,
		}}
		d.Task.Run = p.between(shortestInBurst, longestInBurst)
		if p.share(onceInBurst) {
			d.Max = 1
		}
		p.join(d, "burst "+at.String(), func() int { return togetherGroup })
		p.items = append(p.items, d)
	}
}
