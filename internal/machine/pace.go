package machine

import (
	"cmp"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

const (
	slow    = 100 * time.Millisecond // a sync or an answer
	slowish = 50 * time.Millisecond
	noted   = 10 * time.Millisecond // the latency-monitor-threshold
	window  = health.Window * time.Second

	mostly = 50 // percent; a smaller share of the samples may be chance

	excuseAfter = 10 * time.Second // of a load, a rewrite or a copy
	excuseLimit = 5 * time.Minute  // for one after the other
)

// span is something that took time, by any one clock.
type span struct{ end, took time.Duration }

// slowSeconds counts the seconds of the window that a span of at least this length has touched. One very
// long span counts as its last second, since a pause of the machine looks the same.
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

// usualMS returns a length that spans have reached in most seconds of the window, or 0.
func usualMS(spans []span, now time.Duration) (ms int) {
	for _, s := range spans {
		if n := int(s.took.Milliseconds()); n > ms && now-s.end < window && slowSeconds(spans, s.took, now) >= health.Slow {
			ms = n
		}
	}
	return ms
}

// addAnswer notes an answer that has just arrived, and forgets those before the window.
func addAnswer(spans []span, now, took time.Duration) []span {
	spans = slices.DeleteFunc(spans, func(s span) bool { return now-s.end > window })
	return append(spans, span{now, took})
}

// historyOf reads replies to LATENCY HISTORY. Their clock is that of TIME, in whole seconds.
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
	cpu, cpuWait time.Duration // since the start of Redis
	needsOnlyCPU bool          // just before the question
	movesAllData bool

	syncs    []span
	redisNow time.Duration // the clock of syncs
}

// paceMeter follows one run of Redis.
type paceMeter struct {
	samples             []paceSample // within the window
	began               time.Duration
	busySince, busyLast time.Duration
	stalls              []span // in which Redis gave no answer although it needed no CPU, by its own clock
}

// addSilence notes a question that has timed out. A Redis that needs no CPU then waits for its disk.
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

// percentNeedingCPU also sees a Redis that a CPU limit holds, which the kernel does not count as a
// wait. If that happens in the middle of syncs, Redis reports them as slow although the disk is fine.
func (m *paceMeter) percentNeedingCPU() int {
	count := 0
	for _, s := range m.samples {
		if s.needsOnlyCPU {
			count++
		}
	}
	return 100 * count / max(len(m.samples), health.Slow) // a few samples prove nothing
}

// wasBusyWithin reports a recent load, rewrite or copy, unless those have gone on for too long.
func (m *paceMeter) wasBusyWithin(d, now time.Duration) bool {
	return m.busyLast != 0 && now-m.busyLast <= d && now-m.busySince < excuseLimit
}
