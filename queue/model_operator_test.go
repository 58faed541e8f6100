package queue

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// allowed is how many of the wanted jobs the queue may hand out.
func (m *model) allowed(want int) int {
	switch {
	case m.paused:
		return 0
	case m.limit > 0:
		return min(want, m.limit-len(m.sorted(Active)))
	}
	return want
}

// rings reports that a waiting job may be claimed, so that there must be a token.
func (m *model) rings() bool { return m.allowed(1) > 0 && len(m.sorted(Waiting)) > 0 }

func (m *model) cancelJobs(sender string, turn, age int64, from State, ids []string) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	seen := map[string]bool{}
	for _, id := range ids {
		j := m.jobs[id]
		switch {
		case seen[id], j != nil && !m.lives(id):
			out += "E"
		case j == nil:
			out += "N"
		case from != "" && from != j.place:
			out += "M"
		case j.place == Active:
			seen[id], j.marked = true, true
			out += "A"
		default:
			seen[id] = true
			out += map[State]string{Waiting: "W", Delayed: "D"}[j.place]
			m.cancel(id)
		}
	}
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

func (m *model) removeJobs(sender string, turn, age int64, force bool, ids []string) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	seen := map[string]bool{}
	for _, id := range ids {
		j := m.jobs[id]
		switch {
		case j == nil || seen[id]:
			out += "N"
		case j.place == Active && !force:
			out += "R"
		default:
			seen[id] = true
			out += m.remove(id)
		}
	}
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

// remove takes a job away, except for its id if a caller chose that.
func (m *model) remove(id string) string {
	j := m.jobs[id]
	over := j.place == Completed || j.place == Cancelled
	if over && j.chosen && j.retention == 0 {
		return "F"
	}
	if m.lives(id) {
		m.announce(id, removed)
	}
	m.leave(id)
	letter := map[State]string{Waiting: "W", Delayed: "D", Active: "A", Dead: "X", Completed: "C", Cancelled: "K"}[j.place]
	ended := m.ms()
	switch j.place {
	case Dead:
		ended = j.score
	case Completed, Cancelled:
		ended = j.score - j.retention
		if j.chosen {
			ended = j.score - max(j.retention, jobdata.KeepIDFor.Milliseconds())
		}
	}
	m.count["removed"]++
	if left := ended + jobdata.KeepIDFor.Milliseconds(); j.chosen && left > m.ms() {
		home := map[bool]State{true: Completed, false: Cancelled}[j.place == Completed]
		*j = modelJob{class: j.class, max: j.max, chosen: true, header: true, isRemoved: true}
		j.to(home, left)
	} else {
		delete(m.jobs, id)
	}
	return letter
}

// purge takes the dead away, if they are few enough for one step.
func (m *model) purge(sender string, turn, age int64, upto int64) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	n, last := 0, "-inf"
	for _, id := range m.sorted(Dead) {
		if j := m.jobs[id]; j.score <= upto {
			last = fmt.Sprint(j.score)
			m.remove(id)
			n++
		}
	}
	out = fmt.Sprint(n, " ", n, " 0 0 ", last)
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

func (m *model) hold(sender string, turn, age int64, paused, most string) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	if paused != "" {
		m.paused = paused == "1"
	}
	if most != "" {
		m.limit = int(jobdata.ParseInt(most))
	}
	m.senders[sender] = modelSender{turn, m.ms(), "O"}
	return word, "O"
}
