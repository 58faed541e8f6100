package queue

import (
	"maps"
	"slices"
	"strings"
)

// defaultClass is the class of the jobs in fifo.
const defaultClass = 9 - DefaultPriority

// modelLine is what waits in line, by the model: the ids that stand in fifo, those
// among them that are gaps, and how many ever stood there.
type modelLine struct {
	ids   []string
	gaps  map[string]bool
	lined int64
}

// toWaiting puts a job behind the others of its class.
func (m *model) toWaiting(id string) {
	j := m.jobs[id]
	j.place, j.token = Waiting, ""
	if j.stands() == defaultClass && !m.line.gaps[id] {
		m.line.ids = append(m.line.ids, id)
		m.line.lined++
		j.inLine = true
		return
	}
	m.sequence++
	j.rank = m.sequence
}

// leave takes a waiting job out of line before its turn.
func (m *model) leave(id string) {
	if j := m.jobs[id]; j.place == Waiting && j.inLine {
		m.line.gaps[id], j.inLine = true, false
	}
}

// ranked are the waiting ids that do not stand in line: those that run before it,
// and those behind it.
func (m *model) ranked() (before, behind []string) {
	for _, id := range m.byRank() {
		switch j := m.jobs[id]; {
		case j.inLine:
		case j.stands() <= defaultClass:
			before = append(before, id)
		default:
			behind = append(behind, id)
		}
	}
	return before, behind
}

// waits returns the waiting ids in their order.
func (m *model) waits() []string {
	before, behind := m.ranked()
	for _, id := range m.line.ids {
		if !m.line.gaps[id] {
			before = append(before, id)
		}
	}
	return append(before, behind...)
}

// candidates returns what a claim looks at until it has enough: take says whether
// it wants more, and gaps among them close.
func (m *model) candidates(most int, take func(id string) bool) {
	before, behind := m.ranked()
	if len(m.line.gaps) > 0 {
		most += 500
	}
	line := slices.Clone(m.line.ids)
	for i, id := range slices.Concat(before, line, behind)[:min(most, len(before)+len(line)+len(behind))] {
		inLine := i >= len(before) && i < len(before)+len(line)
		if inLine && m.line.gaps[id] {
			if !take("") {
				return
			}
			delete(m.line.gaps, id)
		} else if !take(id) {
			return
		}
		if inLine {
			m.line.ids = m.line.ids[1:]
		}
	}
}

// close forgets the gaps of a line without jobs.
func (m *model) close() {
	if len(m.line.ids) == len(m.line.gaps) {
		m.line.ids = nil
		clear(m.line.gaps)
	}
}

func (m *model) gapText() string { return strings.Join(slices.Sorted(maps.Keys(m.line.gaps)), " ") }
