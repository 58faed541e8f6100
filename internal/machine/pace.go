package machine

import (
	"cmp"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// A master with a slow disk, or with too little CPU, still answers the Sentinels, but delays every call. The keeper
// measures the "pace" of its Redis to notice that. It times its own questions, and reads how long Redis's writes
// and syncs took from LATENCY HISTORY.
//
// One slow moment must not cause a failover. So the result is not an average or a maximum, but a count: in how many
// of the last 20 seconds did a sync or an answer take 100 ms or more? Package health calls a Redis slow at 15 of
// 20. A Redis that loads, rewrites or copies its data is expected to be slow, and is excused for up to 5 minutes.

const (
	slow    = 100 * time.Millisecond // a sync or an answer that takes this long is slow
	slowish = 50 * time.Millisecond
	noted   = 10 * time.Millisecond // Redis records syncs from this length on (latency-monitor-threshold)
	window  = health.Window * time.Second

	mostly = 50 // percent; a smaller share of the samples may be chance

	excuseAfter = 10 * time.Second // Redis stays excused this long after a load, a rewrite or a copy
	excuseLimit = 5 * time.Minute  // but no longer than this in all, if they follow each other
)

// span is a sync or an answer: when it ended, and how long it took. Spans that are compared must use the same
// clock.
type span struct{ end, took time.Duration }

// slowSeconds counts the seconds of the window during which some span of at least the length least was under way. A
// span longer than longestLook counts only for its last second, because a pause of the whole machine would look the
// same.
func slowSeconds(spans []span, least, now time.Duration) int {
	touched := map[time.Duration]bool{}
	for _, s := range spans {
		begin := s.end - s.took
		if s.took > longestLook {
			begin = s.end
		}
		for second := begin.Truncate(time.Second); s.took >= least && second <= s.end; second += time.Second {
			if age := now - second; age >= 0 && age < window {
				touched[second] = true
			}
		}
	}
	return len(touched)
}

// usualMS returns the greatest length in milliseconds that spans have reached in at least health.Slow seconds of
// the window, or 0 if there is none.
func usualMS(spans []span, now time.Duration) (ms int) {
	for _, s := range spans {
		if n := int(s.took.Milliseconds()); n > ms && now-s.end < window && slowSeconds(spans, s.took, now) >= health.Slow {
			ms = n
		}
	}
	return ms
}

// addAnswer appends the span of an answer that has just arrived, and drops the spans that ended before the window.
func addAnswer(spans []span, now, took time.Duration) []span {
	spans = slices.DeleteFunc(spans, func(s span) bool { return now-s.end > window })
	return append(spans, span{now, took})
}

// historyOf turns replies to LATENCY HISTORY into spans. Redis gives their times in whole seconds of its own clock,
// which the command TIME returns.
func historyOf(replies ...*redis.Cmd) (spans []span) {
	for _, reply := range replies {
		events, _ := reply.Slice()
		for _, event := range events {
			if pair, ok := event.([]any); ok && len(pair) == 2 {
				second, _ := pair[0].(int64)
				ms, _ := pair[1].(int64)
				middle := time.Duration(second)*time.Second + time.Second/2
				spans = append(spans, span{middle, time.Duration(ms) * time.Millisecond})
			}
		}
	}
	return spans
}

// paceSample is one answer of the machine's own Redis.
type paceSample struct {
	at           time.Duration // by uptime
	took         time.Duration // from when the question was due, so that a stalled machine counts too
	cpu, cpuWait time.Duration // since Redis started: how long it ran, and how long it waited for a CPU
	needsOnlyCPU bool          // just before the question, Redis was not waiting for a disk or a request
	movesAllData bool

	syncs    []span
	redisNow time.Duration // the present time by the clock that syncs use
}

// paceMeter turns the samples of one Redis process into a health.Pace. A restart of Redis needs a new meter.
type paceMeter struct {
	samples []paceSample // within the window
	began   time.Duration
	// These are the times of the first and the latest sample in the present series of loads, rewrites and copies.
	busySince, busyLast time.Duration
	stalls              []span // timeouts during which Redis needed no CPU, by its own clock
}

// addSilence is like add for a question that has timed out. If Redis needed no CPU then, it must have been waiting
// for its disk, so the silence counts as a slow sync.
func (m *paceMeter) addSilence(s paceSample) health.Pace {
	if len(m.samples) == 0 {
		return unmeasured
	}
	last := m.samples[len(m.samples)-1]
	s.cpu, s.syncs, s.movesAllData, s.redisNow = last.cpu, last.syncs, last.movesAllData, last.redisNow+s.at-last.at
	if !s.needsOnlyCPU {
		m.stalls = addAnswer(m.stalls, s.redisNow, s.took)
	}
	return m.add(s)
}

var unmeasured = health.Pace{Unmeasured: health.Window}

// add records a sample, and returns the pace over the window.
func (m *paceMeter) add(s paceSample) health.Pace {
	m.samples = append(slices.DeleteFunc(m.samples, func(old paceSample) bool { return s.at-old.at > window }), s)
	m.began = cmp.Or(m.began, s.at)
	if s.movesAllData {
		if m.busyLast == 0 || s.at-m.busyLast > excuseAfter {
			m.busySince = s.at
		}
		m.busyLast = s.at
	}
	var answers []span
	for _, old := range m.samples {
		answers = append(answers, span{old.at, old.took})
	}
	syncs := slices.Concat(s.syncs, m.stalls)
	p := health.Pace{
		SlowSyncs: slowSeconds(syncs, slow, s.redisNow), SlowishSyncs: slowSeconds(syncs, slowish, s.redisNow),
		SyncMS: usualMS(syncs, s.redisNow), SlowAnswers: slowSeconds(answers, slow, s.at),
		Excused: m.wasBusyWithin(excuseAfter, s.at), Unmeasured: int(max(0, window-(s.at-m.began)).Seconds()),
	}
	if first := m.samples[0]; s.at > first.at {
		p.CPU = int(100 * (s.cpu - first.cpu) / (s.at - first.at))
		p.CPUWait = int(100 * (s.cpuWait - first.cpuWait) / (s.at - first.at))
	}
	if held := m.percentNeedingCPU() - p.CPU; held >= mostly {
		p.CPUWait = max(p.CPUWait, held)
	}
	return p
}

// percentNeedingCPU returns the share of samples in which Redis was running or ready to run. That also reveals a
// Redis that is held back by a CPU limit, which the kernel does not count as waiting. If such a limit strikes in
// the middle of syncs, Redis reports them as slow although the disk is fine.
func (m *paceMeter) percentNeedingCPU() int {
	count := 0
	for _, s := range m.samples {
		if s.needsOnlyCPU {
			count++
		}
	}
	return 100 * count / max(len(m.samples), health.Slow) // a few samples prove nothing
}

// wasBusyWithin reports whether Redis has loaded, rewritten or copied its data within d. It is false once such work
// has gone on for excuseLimit.
func (m *paceMeter) wasBusyWithin(d, now time.Duration) bool {
	return m.busyLast != 0 && now-m.busyLast <= d && now-m.busySince < excuseLimit
}
