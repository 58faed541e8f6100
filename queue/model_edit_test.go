package queue

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// forEver is the score of an id that stays reserved until its job has arrived in the other queue.
const forEver = 253402300799999

// modelTransfer is a job that has left its queue, and whose transfer is not finished.
type modelTransfer struct {
	id, token   string
	fence       int64 // of its old queue
	old, edited modelJob
	hasKey      bool
}

func (j modelJob) with(e Edit) modelJob {
	j.kind = cmp.Or(e.Kind, j.kind)
	if e.Payload != nil {
		j.payload = string(e.Payload)
	}
	if e.Priority != nil {
		j.class = 9 - *e.Priority
	}
	return j
}

// content is what an edit can change.
func (j modelJob) content() string { return fmt.Sprint(j.kind, "/", 9-j.class, "/", j.payload) }

// lacksHandler reports that only the lack of a handler delays a job.
func (m *model) lacksHandler(j *modelJob) bool {
	return j.place == Delayed && j.tried && j.unserved[0] != '0' && (!j.hasDue || j.due <= m.ms())
}

// keepsFirstDue reports that a reschedule moves only the next attempt of a job.
func (m *model) keepsFirstDue(j *modelJob) bool {
	return j.due <= m.ms() && j.tried && (j.spent+j.stalls+j.count > 0 || strings.HasPrefix(j.unserved, "00"))
}

// setDue is what a reschedule does to the header and the tries of a job.
func (m *model) setDue(j *modelJob, delay int64) {
	own, late := j.expires-j.shift, m.ms()+delay-j.due
	switch {
	case !m.keepsFirstDue(j):
		j.due, j.hasDue, j.shift = m.ms()+delay, true, 0
	case own > 0 && (delay > 0 || late < j.shift):
		j.shift = late
	}
	j.expires = own + j.shift
	if j.tried && j.unserved[0] != '0' {
		j.unserved = "0"
	}
}

// edit changes jobs. With a token they leave for the other queue.
func (m *model) edit(sender string, turn, age int64, from State, e Edit, token string, ids []string) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	for i, id := range ids {
		switch j := m.jobs[id]; {
		case j == nil || j.isRemoved || slices.Contains(ids[:i], id):
			out += "N"
		case j.place == Completed || j.place == Cancelled:
			out += "E"
		case from != "" && from != j.place:
			out += "M"
		case j.place == Active:
			out += "R"
		case token == "" && j.with(e).content() == j.content():
			out += strings.ToLower(letterOf(j.place))
		case token == "" && m.holder(j.field()) == id && cmp.Or(m.holder(j.with(e).field()), id) != id:
			out += "U"
		case token == "":
			out += letterOf(j.place)
			m.change(id, e)
		default:
			out += letterOf(j.place)
			m.sendOff(id, e, token)
		}
	}
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

// change edits a job within its queue.
func (m *model) change(id string, e Edit) {
	j := m.jobs[id]
	old := *j
	*j = old.with(e)
	if field := old.field(); field != j.field() && m.owners[field] == id {
		if m.holder(field) == id {
			m.take(id)
		}
		m.free(field)
	}
	isServed, isReranked := j.kind != old.kind && m.lacksHandler(j), j.class != old.class
	if isServed {
		j.unserved = "0"
	}
	if isServed || isReranked {
		j.urgent = false
	}
	if isServed || isReranked && j.place == Waiting {
		m.leave(id)
		m.toWaiting(id)
	}
}

// sendOff begins the transfer of a job.
func (m *model) sendOff(id string, e Edit, token string) {
	m.announce(id, removed)
	m.leave(id)
	j := m.jobs[id]
	if m.lacksHandler(j) {
		j.place, j.unserved = Waiting, "0"
	}
	hasKey := m.holder(j.field()) == id
	if hasKey {
		m.heldUntil[j.field()] = m.ms() + jobdata.KeepIDFor.Milliseconds()
	} else if m.owners[j.field()] == id {
		m.free(j.field())
	}
	m.transfers[id] = modelTransfer{id, token, m.fence, *j, j.with(e), hasKey}
	*j = modelJob{place: Cancelled, score: forEver, chosen: true, header: true, isRemoved: true, hasMoved: true}
}

// enter stores a job of a transfer.
func (m *model) enter(id string, j modelJob) {
	j.urgent = false
	m.jobs[id] = &j
	if j.place == Waiting {
		m.toWaiting(id)
	}
}

// arrive stores the jobs of a transfer that a caller has read at readAt (ms). The model never forgets a receipt.
func (m *model) arrive(sender string, turn, age, readAt int64, jobs []modelTransfer) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	if m.ms()-readAt > 300_000 {
		return "OLD", ""
	}
	for _, job := range jobs {
		receipt := job.token + " " + job.id
		_, isLeaving := m.transfers[job.id]
		switch other := m.jobs[job.id]; {
		case m.receipts[receipt] != "":
		case other != nil && !other.isRemoved || isLeaving, job.hasKey && cmp.Or(m.holder(job.edited.field()), job.id) != job.id:
			m.receipts[receipt] = "I"
		default:
			m.receipts[receipt] = "O"
			m.enter(job.id, job.edited)
			if job.hasKey {
				m.take(job.id)
			}
		}
		out += m.receipts[receipt]
		m.fence = max(m.fence, job.fence)
	}
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

// depart ends the transfer of jobs, with the outcomes of their arrival.
func (m *model) depart(sender string, turn, age int64, token, outcomes string, ids []string) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	for i, id := range ids {
		job := m.transfers[id]
		hasKey := job.hasKey && cmp.Or(m.owners[job.old.field()], id) == id
		if job.token == token && hasKey {
			m.free(job.old.field())
		}
		switch {
		case job.token != token:
			continue
		case outcomes[i] != 'O':
			m.enter(id, job.old)
			if hasKey {
				m.take(id)
			}
		case job.old.chosen || job.old.await:
			m.jobs[id].score = m.ms() + jobdata.KeepIDFor.Milliseconds()
		default:
			delete(m.jobs, id)
		}
		delete(m.transfers, id)
	}
	for n := 0; n < 200 && len(m.line.ids) > 0 && m.line.gaps[m.line.ids[0]]; n++ {
		delete(m.line.gaps, m.line.ids[0])
		m.line.ids = m.line.ids[1:]
	}
	m.senders[sender] = modelSender{turn, m.ms(), "O"}
	return word, "O"
}

// contentText lists the content of the jobs that still have their payload.
func (m *model) contentText() string {
	var list []string
	for _, id := range slices.Sorted(maps.Keys(m.jobs)) {
		if j := m.jobs[id]; j.header {
			list = append(list, id+"=")
		} else {
			list = append(list, id+"="+j.content())
		}
	}
	return strings.Join(list, " ")
}

// contentOf is modelJob.content for a body.
func contentOf(body string) string {
	header, payload, _ := strings.Cut(body, "\n")
	if payload == "" {
		return ""
	}
	fields := strings.Fields(header)
	return fields[1] + "/" + fields[3] + "/" + payload
}

// keysText lists the values of unique.
func (m *model) keysText() string {
	var list []string
	for field, id := range m.owners {
		if until := m.heldUntil[field]; until > 0 {
			id += fmt.Sprint(" ", until)
		}
		list = append(list, id)
	}
	return strings.Join(slices.Sorted(slices.Values(list)), " ")
}

// letterOf returns the outcome of a script for a job that it has changed.
func letterOf(s State) string { return map[State]string{Waiting: "W", Delayed: "D", Dead: "X"}[s] }
