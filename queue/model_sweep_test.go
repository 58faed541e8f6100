package queue

import (
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// due lists what is due at ms, at most 100. The class is part of the score: the
// net compares with it, promote does not.
func (m *model) due(ms int64, whole bool) (ids []string) {
	for _, id := range m.sorted(Delayed) {
		j := m.jobs[id]
		if (j.score < ms || j.score == ms && (whole || j.stands() == 0)) && len(ids) < 100 {
			ids = append(ids, id)
		}
	}
	return ids
}

// fenced says whether an older epoch calls, and takes note of a new one.
func (m *model) fenced(epoch int64) bool {
	if epoch < m.epoch {
		return true
	}
	m.epoch = epoch
	return false
}

func (m *model) promote(epoch int64) int {
	if m.fenced(epoch) {
		return -1
	}
	due := m.due(m.ms(), true)
	for _, id := range due {
		m.toWaiting(id)
	}
	m.count["promoted"] += int64(len(due))
	return len(due)
}

func (m *model) reclaim(epoch int64, session, culprit string, ids []string) int {
	if m.fenced(epoch) {
		return -1
	}
	m.part(session)
	moved := 0
	for _, id := range ids {
		j := m.jobs[id]
		if j == nil || j.place != Active || !strings.HasSuffix(j.token, " "+session) {
			continue
		}
		moved++
		if j.marked {
			m.cancel(id)
			continue
		}
		m.count["stalled"]++
		over := m.stall(j, id == culprit)
		switch {
		case over:
			m.die(id)
		case j.stalls <= 2:
			m.toHead(j)
		default:
			j.to(Delayed, m.ms()+int64((j.stalls-1)*(j.stalls-1))*1000)
		}
	}
	return moved
}

// stall notes a crash. It costs an attempt, and so do those before it, where the job
// caused it, has one attempt only, or saw five more nodes die than it has attempts.
func (m *model) stall(j *modelJob, guilty bool) (over bool) {
	j.tried, j.stalls, j.unserved, j.count = true, j.stalls+1, "0", j.count+1
	last := j.max == 1 || j.stalls >= j.max+5
	if !guilty && !last {
		m.erred(j, lineFree)
		return j.spent >= j.max
	}
	j.spent++
	for i, left := 0, j.stalls-1; i < len(j.lines) && left > 0; i++ {
		if j.lines[i] != lineError {
			left--
		}
		if j.lines[i] == lineFree {
			j.lines[i] = lineStall
			j.spent++
		}
	}
	m.erred(j, lineStall)
	return last || j.spent >= j.max
}

func (m *model) trim(epoch int64) int {
	if m.fenced(epoch) {
		return -1
	}
	n := 0
	m.close()
	maps.DeleteFunc(m.owners, func(field, _ string) bool { return m.holder(field) == "" })
	maps.DeleteFunc(m.senders, func(_ string, s modelSender) bool { return s.ms < m.ms()-1_200_000 })
	for session, since := range m.gone {
		if since < m.ms()-3_600_000 {
			delete(m.holders, session)
			delete(m.gone, session)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(m.jobs)) {
		if j := m.jobs[id]; (j.place == Completed || j.place == Cancelled) && j.score <= m.ms() {
			delete(m.jobs, id)
			n++
		}
	}
	return n + m.dropDead()
}

// dropDead applies the limit of dead jobs on a Redis that has enough memory.
func (m *model) dropDead() (n int) {
	dead, limit := m.sorted(Dead), m.deadLimit
	for ; limit > 0 && len(dead)-n > limit; n++ {
		j := m.jobs[dead[n]]
		if m.ms()-j.score < week.Milliseconds() && len(dead)-n <= 10*limit {
			break
		}
		if until := j.score + jobdata.KeepIDFor.Milliseconds(); j.chosen && until > m.ms() {
			j.to(Cancelled, until)
			j.header, j.tried, j.retention = true, false, 0
			j.isRemoved = true
		} else {
			delete(m.jobs, dead[n])
		}
	}
	return n
}

// raise: the caller holds the lock.
func (m *model) raise(seen int64) int64 {
	m.raised = max(m.us, m.raised+1, seen+1)
	return m.raised
}

func (m *model) beat(session string, bye bool) string {
	if m.doomed[session] != 0 {
		return "LOST"
	}
	m.beats[session] = m.ms()
	if bye {
		delete(m.beats, session)
		m.doom(session)
	}
	return "OK"
}

// doom marks a session dead, and forgets those that were marked a day ago.
func (m *model) doom(session string) {
	for other, since := range m.doomed {
		if since <= m.ms()-86_400_000 {
			delete(m.doomed, other)
		}
	}
	m.doomed[session] = m.ms()
}

func (m *model) condemn(session string, beat int64) string {
	switch was, ok := m.beats[session]; {
	case !ok:
		return "ABSENT"
	case was != beat:
		return "ALIVE"
	}
	delete(m.beats, session)
	m.doom(session)
	return "DONE"
}
