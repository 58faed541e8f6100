// Package outage decides which of several processes reports an outage, when they have no Redis to agree by.
// The nodes use it when Redis is gone, and the keepers of three machines use it when the nodes are gone.
//
// Each process has an [Alarm], and publishes its [Note] to the others: a node by gossip, and a keeper through
// the Sentinels. An outage causes two messages: an alert when it has lasted for a minute, and an all-clear when
// it has been over for 10 seconds.
//
// # Taking turns
//
// A process that has a message to send draws a ticket, which is higher than all tickets that it sees. It waits
// 5 seconds, so that it hears of the tickets that others have drawn at the same time. Then it sends the message
// if no live process has a lower ticket. Names decide between equal tickets.
//
// Suppose that Redis stops at 02:00:00. At 02:01:00 the nodes a, b and c all draw ticket 1, and at 02:01:05 a
// posts the alert. If the receiver accepts it, the note of a says so, and b and c give their tickets up. If the
// post fails, a gives its ticket up and draws a new one later, so b tries next. If a dies, b is next too. A
// process that cannot send, such as a node of an older release, draws no ticket, so nobody waits for it.
//
// # Not promised
//
// Processes that do not hear each other each send the messages. A process that dies right after it has sent a
// message may not have told the others, and then the message is sent again.
package outage

import (
	"fmt"
	"time"
)

const (
	// alertAfter is how long an outage must last. A failover or a restart of Redis takes less time.
	alertAfter = time.Minute

	// Redis or the nodes must be back for this long, so that repeated crashes count as one outage
	endAfter = 10 * time.Second
	settle   = 5 * time.Second // the wait between drawing a ticket and using it

	firstPause   = 5 * time.Second // the pause after a failed message; it doubles with each further failure
	longestPause = 2 * time.Minute
	giveUpAfter  = time.Hour // after this time, an all-clear that cannot be sent is dropped

	// longestLook is the most that the time between two calls of Look adds to an outage. A longer gap means that
	// the process was paused, and has seen nothing meanwhile.
	longestLook = 10 * time.Second
)

// Note is what a process knows about the latest outage. It is zero before the first outage.
type Note struct {
	Since  time.Time // when the outage began
	IsTold bool      // the alert was delivered
	Until  time.Time // when the outage ended; zero until the all-clear was sent
	Ticket int       // 0 unless the process waits for its turn
}

const noteFormat = "%d,%t,%d,%d"

// String returns a short word that ParseNote reads, or "" for the zero Note.
func (n Note) String() string {
	if n.Since.IsZero() {
		return ""
	}
	var until int64
	if !n.Until.IsZero() {
		until = n.Until.Unix()
	}
	return fmt.Sprintf(noteFormat, n.Since.Unix(), n.IsTold, until, n.Ticket)
}

// ParseNote returns the zero Note for a text that it cannot read.
func ParseNote(text string) (n Note) {
	var since, until int64
	if _, err := fmt.Sscanf(text, noteFormat, &since, &n.IsTold, &until, &n.Ticket); err != nil {
		return Note{}
	}
	n.Since = time.Unix(since, 0)
	if until != 0 {
		n.Until = time.Unix(until, 0)
	}
	return n
}

func (n Note) isOpen() bool { return !n.Since.IsZero() && n.Until.IsZero() }

// Peer is another live process.
type Peer struct {
	Name string
	Note Note
}

// Report is a message that is due: the alert if Until is zero, and else the all-clear.
type Report struct{ Since, Until time.Time }

// Alarm follows the outages that one process sees. Only one goroutine may use it.
type Alarm struct {
	canAlert bool
	note     Note

	lookedAt  time.Time
	downSince time.Time     // zero while all is well
	downFor   time.Duration // since downSince, without pauses of the process
	upSince   time.Time     // zero while the outage lasts

	wanted  Report // the message that the process wants to send
	drawnAt time.Time
	pause   time.Duration
	retryAt time.Time
}

// NewAlarm returns the alarm of a process. If canAlert is false, the process sends only all-clears. saved is
// the last result of [Alarm.Lasting] before the process was restarted, or "".
func NewAlarm(canAlert bool, saved string) *Alarm {
	return &Alarm{canAlert: canAlert, note: ParseNote(saved)}
}

// Note returns what the process must publish after each call of Look and Sent.
func (a *Alarm) Note() Note { return a.note }

// Lasting returns the part of the note that should outlast a restart, so that the process neither repeats the
// alert nor forgets the all-clear. It changes only after a message was sent.
func (a *Alarm) Lasting() string {
	if a.note.isOpen() && !a.note.IsTold {
		return ""
	}
	return Note{Since: a.note.Since, IsTold: a.note.IsTold, Until: a.note.Until}.String()
}

// Look takes in what the process sees now, and should be called about once a second. self is the name under
// which the peers know the process. If isDue is true, the caller must try to send the report, and then call Sent.
func (a *Alarm) Look(now time.Time, isDown bool, self string, peers []Peer) (_ Report, isDue bool) {
	a.measure(now, isDown)
	for _, p := range peers {
		a.learn(p.Note)
	}
	if a.downFor >= alertAfter && !a.note.isOpen() {
		a.note = Note{Since: a.downSince.Truncate(time.Second)}
	}
	owed := a.owed(now)
	if owed.Since.IsZero() || owed.Until.IsZero() != a.wanted.Until.IsZero() {
		a.note.Ticket, a.pause, a.retryAt = 0, 0, time.Time{} // the ticket and the failures were for another message
	}
	a.wanted = owed
	if owed.Since.IsZero() || now.Before(a.retryAt) {
		return Report{}, false
	}
	return owed, a.hasTurn(now, self, peers)
}

// Sent records the result of the attempt to send the report that Look has returned.
func (a *Alarm) Sent(now time.Time, err error) {
	a.note.Ticket = 0
	isAllClear := !a.wanted.Until.IsZero()
	isTooLate := isAllClear && now.Sub(a.wanted.Until) > giveUpAfter
	switch {
	case err != nil && !isTooLate:
		a.pause = min(max(2*a.pause, firstPause), longestPause)
		a.retryAt = now.Add(a.pause)
	case isAllClear:
		a.note.Until = a.wanted.Until
	default:
		a.note.IsTold = true
	}
}

func (a *Alarm) measure(now time.Time, isDown bool) {
	switch {
	case isDown && a.downSince.IsZero():
		a.downSince, a.upSince = now, time.Time{}
	case isDown:
		a.downFor += min(now.Sub(a.lookedAt), longestLook)
	case a.upSince.IsZero():
		a.downSince, a.upSince = time.Time{}, now
		a.downFor = 0
	}
	a.lookedAt = now
}

// learn merges the note of a peer into the own note. Only an all-clear is judged by the peer's clock, so that
// a wrong clock cannot suppress an alert.
func (a *Alarm) learn(peer Note) {
	isDown := !a.downSince.IsZero()
	switch {
	case peer.isOpen() && a.note.isOpen():
		a.note.IsTold = a.note.IsTold || peer.IsTold
		if peer.Since.Before(a.note.Since) { // this process has started later, or has noticed the outage later
			a.note.Since = peer.Since
		}
	case peer.isOpen() && isDown && !peer.Since.Equal(a.note.Since):
		a.note = Note{Since: peer.Since, IsTold: peer.IsTold}
	case !peer.Until.IsZero() && a.note.isOpen():
		coversOwn := !isDown && peer.Until.After(a.note.Since)
		if coversOwn || peer.Since.Equal(a.note.Since) {
			a.note.Until = peer.Until
		}
	}
}

// owed returns the message that this process would send now, or the zero Report.
func (a *Alarm) owed(now time.Time) Report {
	switch {
	case !a.note.isOpen():
	case a.downFor >= alertAfter && a.canAlert && !a.note.IsTold:
		return Report{Since: a.note.Since}
	case !a.upSince.IsZero() && now.Sub(a.upSince) >= endAfter:
		return Report{Since: a.note.Since, Until: a.upSince}
	}
	return Report{}
}

// hasTurn draws a ticket if the process has none, and reports whether the process is the first in line.
func (a *Alarm) hasTurn(now time.Time, self string, peers []Peer) bool {
	if a.note.Ticket == 0 {
		a.note.Ticket, a.drawnAt = 1, now
		for _, p := range peers {
			a.note.Ticket = max(a.note.Ticket, p.Note.Ticket+1)
		}
	}
	for _, p := range peers {
		winsTie := p.Note.Ticket == a.note.Ticket && p.Name < self
		isEarlier := p.Note.Ticket > 0 && p.Note.Ticket < a.note.Ticket
		if winsTie || isEarlier {
			return false
		}
	}
	return now.Sub(a.drawnAt) >= settle
}
