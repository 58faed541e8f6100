package queue

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// model is what a queue should be, without Redis: the state machine test runs
// every action on both and compares all keys after each.
type model struct {
	ahead int // of the exchange that runs

	us        int64 // Redis's clock
	jobs      map[string]*modelJob
	holders   map[string]int64 // last turn; -1 gone
	missed    map[string]int64 // the turn before it, if that did not come
	gone      map[string]int64 // since when (ms)
	senders   map[string]modelSender
	beats     map[string]int64 // of the sessions
	doomed    map[string]int64
	owners    map[string]string // the job that took each unique key last, by modelJob.field
	heldUntil map[string]int64  // ms: the keys of jobs that have left
	ends      []string          // what was announced: "id=state"

	transfers map[string]modelTransfer // by id
	receipts  map[string]string        // the outcomes of arrivals, by token and id

	raised                       int64 // last epoch of the space
	epoch, fence, sequence, head int64
	line                         modelLine
	paused                       bool
	limit, capacity              int
	deadLimit                    int // 0: no limit
	count                        map[string]int64
}

type modelSender struct {
	turn, ms int64
	outcomes string
}

type modelJob struct {
	place                State
	kind, payload        string
	class, max           int
	chosen               bool
	retention            int64 // ms
	header               bool  // the payload is gone
	isRemoved, hasMoved  bool  // only its id is reserved; because it has left for the other queue
	hasDue               bool  // its header has the due time
	await                bool
	headerOnly           bool   // its retention does not keep the payload
	key                  string // unique
	due, expires         int64  // ms: its first due time, and how much later an attempt may start
	shift                int64  // ms by which postponements have made expires longer
	inLine               bool   // waits in fifo
	rank                 int64  // else: in waiting, within its class
	score                int64  // ms: due, end or until
	token                string
	marked               bool // shall end as cancelled
	tried                bool
	spent, stalls, count int
	unserved             string // a count, or the mark of a job that snoozes
	urgent               bool   // a suspect that was postponed: it comes back before others
	lines                []byte // of its last errors, the newest first
	erredAt              int64  // ms, the newest of them
}

// The kinds of a line: a failure, a crash that counts as an attempt, one that does not.
const lineError, lineStall, lineFree = 'e', 's', 'f'

func (m *model) erred(j *modelJob, kind byte) {
	j.lines = append([]byte{kind}, j.lines[:min(len(j.lines), jobdata.MaxErrors-1)]...)
	j.erredAt = m.ms()
}

// stands is the class in whose order a job waits.
func (j *modelJob) stands() int {
	if j.urgent {
		return 0
	}
	return j.class
}

func newModel(us int64) *model {
	return &model{us: us, jobs: map[string]*modelJob{}, holders: map[string]int64{}, missed: map[string]int64{}, gone: map[string]int64{},
		senders: map[string]modelSender{}, beats: map[string]int64{}, doomed: map[string]int64{}, count: map[string]int64{},
		owners: map[string]string{}, heldUntil: map[string]int64{}, transfers: map[string]modelTransfer{}, receipts: map[string]string{}, line: modelLine{gaps: map[string]bool{}}}
}

func (m *model) ms() int64 { return m.us / 1000 }

// sorted returns the ids of a place in their order.
func (m *model) sorted(place State) []string {
	if place == Waiting {
		return m.waits()
	}
	return m.byScore(place)
}

func (m *model) byRank() []string { return m.byScore(Waiting) }

func (m *model) byScore(place State) []string {
	var list []string
	for id, j := range m.jobs {
		if j.place == place {
			list = append(list, id)
		}
	}
	slices.SortFunc(list, func(a, b string) int {
		x, y := m.jobs[a], m.jobs[b]
		if place == Waiting {
			return cmp.Or(cmp.Compare(x.stands(), y.stands()), cmp.Compare(x.rank, y.rank))
		}
		if place == Delayed {
			return cmp.Or(cmp.Compare(x.score, y.score), cmp.Compare(x.stands(), y.stands()), strings.Compare(a, b))
		}
		return cmp.Or(cmp.Compare(x.score, y.score), strings.Compare(a, b))
	})
	return list
}

func (m *model) toHead(j *modelJob) {
	m.head++
	j.place, j.rank, j.token, j.urgent = Waiting, -m.head, "", false
}

func (j *modelJob) to(place State, score int64) {
	j.place, j.score, j.token, j.urgent = place, score, "", false
}

// end takes a job to completed or cancelled, or away.
func (m *model) end(id string, place State) {
	m.leave(id)
	m.announce(id, place)
	j := m.jobs[id]
	switch {
	case j.chosen:
		j.to(place, m.ms()+max(j.retention, jobdata.KeepIDFor.Milliseconds()))
	case j.retention > 0:
		j.to(place, m.ms()+j.retention)
	default:
		delete(m.jobs, id)
	}
	if j.retention == 0 || j.headerOnly {
		j.header, j.tried = true, j.tried && place == Cancelled
	}
}

// die takes a job to dead.
func (m *model) die(id string) {
	m.count["dead"]++
	m.announce(id, Dead)
	m.jobs[id].to(Dead, m.ms())
}

func (m *model) announce(id string, state State) {
	if m.jobs[id].await {
		m.ends = append(m.ends, id+"="+string(state))
	}
}

// lives reports that a job exists and has not ended.
func (m *model) lives(id string) bool {
	j := m.jobs[id]
	return j != nil && (j.place == Waiting || j.place == Delayed || j.place == Active)
}

func (m *model) expired(j *modelJob) bool { return j.expires > 0 && j.due+j.expires < m.ms() }

// take gives a job its unique key, if it has one.
func (m *model) take(id string) {
	if j := m.jobs[id]; j.key != "" {
		m.owners[j.field()], m.heldUntil[j.field()] = id, 0
	}
}

// field tells the unique keys of different kinds apart.
func (j modelJob) field() string { return j.kind + " " + j.key }

// holder returns the job that holds a key, or "".
func (m *model) holder(field string) string {
	if owner := m.owners[field]; m.lives(owner) || m.heldUntil[field] > m.ms() {
		return owner
	}
	return ""
}

func (m *model) free(field string) {
	delete(m.owners, field)
	delete(m.heldUntil, field)
}

// modelItem is a job to enqueue.
type modelItem struct {
	id, key                   string
	class, max                int
	chosen, await             bool
	delay, retention, expires int64
}

// share lets a job serve the caller of its duplicate, and returns the outcome for that caller.
func (j *modelJob) share(i modelItem) string {
	switch {
	case j.place == Active && i.await && j.retention == 0:
		return "L"
	case j.place != Active && (i.await || i.retention > 0):
		j.headerOnly = i.retention == 0 && (j.retention == 0 || j.headerOnly)
		j.retention = max(j.retention, cmp.Or(i.retention, AwaitRetention.Milliseconds()))
		j.await = j.await || i.await
	}
	return "D"
}

// turnOf says whether a sender's turn is new; else what it gets.
func (m *model) turnOf(sender string, turn, age int64) (word, outcomes string, fresh bool) {
	last := m.senders[sender]
	switch {
	case m.ms()-age > 300_000:
		return "OLD", "", false
	case turn == last.turn:
		return "OK", last.outcomes, false
	case turn < last.turn:
		return "STALE", "", false
	}
	return "OK", "", true
}

func (m *model) enqueue(sender string, turn, age int64, items []modelItem) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	owners := ""
	for _, i := range items {
		if owner := m.holder("k " + i.key); m.lives(owner) {
			out, owners = out+m.jobs[owner].share(i), owners+" "+owner
			continue
		} else if owner != "" { // it is on its way to the other queue
			out, owners = out+map[bool]string{true: "L", false: "D"}[i.await], owners+" "+owner
			continue
		}
		if j := m.jobs[i.id]; j != nil {
			out += map[bool]string{true: "C", false: "E"}[j.place == Cancelled && !j.hasMoved]
			continue
		}
		if m.capacity > 0 && len(m.byScore(Waiting))+len(m.byScore(Delayed))+len(m.byScore(Active)) >= m.capacity {
			out += "F"
			m.count["refused"]++
			continue
		}
		out += "O"
		j := &modelJob{kind: "k", payload: "x", hasDue: i.delay > 0, class: i.class, max: i.max, chosen: i.chosen, retention: i.retention, await: i.await, key: i.key}
		if i.await && i.retention == 0 {
			j.retention, j.headerOnly = AwaitRetention.Milliseconds(), true
		}
		j.due, j.expires = m.ms()+i.delay, i.expires
		if m.jobs[i.id] = j; i.delay > 0 {
			j.to(Delayed, m.ms()+i.delay)
		} else {
			m.toWaiting(i.id)
		}
		m.take(i.id)
		m.count["enqueued"]++
	}
	out += owners
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

func (m *model) reschedule(sender string, turn, age int64, id string, delay int64) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	switch j := m.jobs[id]; {
	case j == nil:
		out = "N"
	case j.place == Active:
		out = "R"
	case j.place != Waiting && j.place != Delayed:
		out = "E"
	case m.keepsFirstDue(j) && m.expired(j):
		out = "T"
	case delay > 0:
		out = letterOf(j.place)
		m.leave(id)
		j.to(Delayed, m.ms()+delay)
		m.setDue(j, delay)
	default:
		out = letterOf(j.place)
		if j.place == Delayed {
			j.urgent = false
			m.toWaiting(id)
		}
		m.setDue(j, 0)
	}
	out = fmt.Sprintf("%s %d 0 %[2]d", out, m.ms()+delay)
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

func (m *model) revive(sender string, turn, age int64, ids []string, o RetryOptions) (string, string) {
	word, out, fresh := m.turnOf(sender, turn, age)
	if !fresh {
		return word, out
	}
	offset := int64(0) // µs
	for _, id := range ids {
		j, due := m.jobs[id], m.ms()+offset/1000
		switch {
		case j == nil || j.place != Dead:
			out += "N"
		case m.expired(j):
			out += "X"
		case m.lives(m.owners[j.field()]):
			out += "D"
		case j.expires > 0 && j.due+j.expires < due:
			out += "E"
		default:
			out += "O"
			if o.Priority != nil {
				j.class = 9 - *o.Priority
			}
			if o.Over > 0 {
				j.to(Delayed, due)
				offset += o.Over.Microseconds() / int64(len(ids))
			} else {
				m.toWaiting(id)
			}
			m.take(id)
			j.spent, j.stalls, j.unserved = 0, 0, "0"
			m.count["revived"]++
		}
	}
	if o.Over > 0 {
		out += fmt.Sprint(" ", m.ms(), " ", offset)
	}
	m.senders[sender] = modelSender{turn, m.ms(), out}
	return word, out
}

// modelEnd is a settlement.
type modelEnd struct {
	id, token string
	verb      jobdata.Outcome
	delay     int64
	again     bool
	tries     *jobdata.AttemptHistory // the new value, nil leaves it
}

// took notes a turn, and whether the one before it did not come.
func (m *model) took(session string, turn int64) {
	delete(m.missed, session)
	if turn == m.holders[session]+2 {
		m.missed[session] = turn - 1
	}
	m.holders[session] = turn
}

// exchange returns the word, the verdicts and "id token" of each claim.
func (m *model) exchange(session string, turn int64, want int, bye bool, room jobrun.Room, ends []modelEnd) (word, verdicts string, claims []string) {
	last := m.holders[session]
	if last >= 0 && turn <= last {
		if turn == m.missed[session] {
			return "STALE", "1", nil
		}
		return "STALE", "", nil
	}
	late := m.due(m.ms()-100, false)
	word = "OK"
	seen := map[string]bool{}
	for _, e := range ends {
		j := m.jobs[e.id]
		if j == nil || j.place != Active || j.token != e.token || seen[e.id] {
			verdicts += "S"
			if !seen[e.id] && !e.again {
				m.count["stale"]++
			}
			continue
		}
		verdict := "O"
		if j.marked {
			verdict = "X"
		}
		verdicts, seen[e.id] = verdicts+verdict, true
		m.settle(e, j)
		if !m.lives(e.id) && m.owners[j.field()] == e.id && m.heldUntil[j.field()] == 0 {
			m.free(j.field())
		}
	}
	if last < 0 {
		word, want, m.ahead = "GONE", 0, 0
	} else if m.took(session, turn); bye {
		m.part(session)
		want, m.ahead = 0, 0
	}
	for _, id := range late {
		m.toWaiting(id)
	}
	m.count["promoted"] += int64(len(late))
	return word, verdicts, m.claim(session, want, room)
}

// poll is an exchange whose turn is not kept, and which no session joins by.
func (m *model) poll(session string, turn int64, want int, room jobrun.Room) (word, verdicts string, claims []string) {
	last, joined := m.holders[session]
	if !joined {
		return "STALE", "1", nil
	}
	missed, has := m.missed[session]
	word, verdicts, claims = m.exchange(session, turn, want, false, room, nil)
	if m.holders[session] = last; has {
		m.missed[session] = missed
	}
	return word, verdicts, claims
}

func (m *model) part(session string) {
	if m.holders[session] >= 0 {
		m.holders[session], m.gone[session] = -1, m.ms()
	}
}

func (m *model) cancel(id string) {
	m.count["cancelled"]++
	m.jobs[id].marked = false
	m.end(id, Cancelled)
}

func (m *model) settle(e modelEnd, j *modelJob) {
	if e.tries != nil {
		if j.tried = true; e.tries.Errors > j.count {
			m.erred(j, lineError)
		}
		j.spent, j.stalls, j.unserved, j.count = e.tries.Spent, e.tries.Stalls, strings.Fields(e.tries.String())[2], e.tries.Errors
	}
	if j.marked {
		m.cancel(e.id)
		return
	}
	switch e.verb {
	case jobdata.OutcomeComplete:
		m.count["completed"]++
		m.end(e.id, Completed)
	case jobdata.OutcomeRetry:
		m.count["failed"]++
		m.count["retried"]++
		j.to(Delayed, m.ms()+e.delay)
	case jobdata.OutcomeDead:
		m.count["failed"]++
		m.die(e.id)
	case jobdata.OutcomeExpire:
		m.count["expired"]++
		m.end(e.id, Cancelled)
	case jobdata.OutcomeSnooze, jobdata.OutcomeNoHandler:
		j.to(Delayed, m.ms()+e.delay)
	case jobdata.OutcomeRelease:
		m.toHead(j)
	}
}

// withAhead adds the jobs that a pull worker gets beyond those for its slots.
func (m *model) withAhead(forSlots int) int {
	if m.limit > 0 {
		return forSlots
	}
	return forSlots + max(min(m.ahead, (len(m.waits())-forSlots)/2), 0)
}

func (m *model) claim(session string, want int, room jobrun.Room) (claims []string) {
	forSlots := want
	if want = m.allowed(m.withAhead(forSlots)); want <= 0 {
		return nil
	}
	fence, postponed := max(m.fence, m.us-1), int64(0)
	take := func(id string) bool {
		if len(claims) == want {
			return false
		}
		if id == "" {
			return true
		}
		j := m.jobs[id]
		if len(claims) >= forSlots && (j.spent+1 >= j.max || j.stalls > 0 || j.expires > 0) {
			return false
		}
		j.inLine = false
		switch {
		case j.tried && j.spent >= j.max:
			m.count["dead"]++
			j.to(Dead, m.ms())
			m.announce(id, Dead)
			return true
		case j.stalls >= 2:
			places := min(1<<(j.stalls-2), room.All)
			if places == 0 || places > room.Free {
				waited := m.ms() - cmp.Or(j.erredAt, m.ms())
				j.to(Delayed, m.ms()+min(max(waited/128, 25)+2*postponed, 5000))
				postponed, j.urgent = postponed+1, true
				return true
			}
			room.Free -= places
		}
		fence++
		m.count["claimed"]++
		m.fence = fence
		j.place, j.token = Active, fmt.Sprint(fence, " ", session)
		claims = append(claims, id+" "+j.token)
		return true
	}
	m.candidates(want, take)
	if len(claims) == 0 && postponed > 0 {
		postponed, want = 0, m.allowed(m.withAhead(forSlots))
		m.candidates(want+500, take)
	}
	return claims
}
