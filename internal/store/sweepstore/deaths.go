package sweepstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// After a node has crashed, an operator wants to know when that was noticed, and what became of the node's jobs.
// These facts arise at two moments, and possibly on two nodes: one node declares the session dead, and the sweeper
// then recovers its jobs. Each adds a note to the shared list "deaths", and a reader merges the notes of a session
// into one Death.

// maxDeathNotes is how many notes the list "deaths" keeps. A death usually has two notes, so that is about 100
// deaths.
const maxDeathNotes = 200

// Death is the end of a session that did not sign off, and the recovery of its jobs. All
// times are by Redis's clock.
type Death struct {
	Session     string    `json:"session"`
	LastBeat    time.Time `json:"last_beat,omitzero"`    // zero if unknown
	At          time.Time `json:"at,omitzero"`           // when it was marked dead; RecoveredAt if that was not noted
	Why         string    `json:"why,omitempty"`         // DeathWitnessed, DeathLease, or "" if unknown
	By          string    `json:"by,omitempty"`          // the node that marked it dead or recovered its jobs
	RecoveredAt time.Time `json:"recovered_at,omitzero"` // zero until then; it can stay zero if there were no jobs
	Jobs        int       `json:"jobs,omitempty"`        // how many jobs were recovered
	Dead        int       `json:"dead,omitempty"`        // how many of these had no attempt left
}

// The values of Death.Why. In both cases the heartbeats had stopped. The witness is a second failure
// detector, which lets a node be declared dead before its lease ends.
const (
	DeathWitnessed = "silent, and a witness"
	DeathLease     = "silent for a whole lease"
)

// SilentLeases bounds the wait for a silent node or pull worker. Its lease starts again each time Redis
// hangs, so repeated hangs could keep it alive forever. It therefore counts as dead once Redis has worked
// for this many leases in total without its heartbeat. One lease would be too little: a worker sends only
// three heartbeats in a lease, and Redis could hang during each of them.
const SilentLeases = 3

// Node returns the name of the dead node.
func (d Death) Node() string { return jobdata.NodeName(d.Session) }

// Took returns the time from the last heartbeat to the recovery, or 0 if either time is unknown.
func (d Death) Took() time.Duration {
	if d.LastBeat.IsZero() || d.RecoveredAt.IsZero() {
		return 0
	}
	return d.RecoveredAt.Sub(d.LastBeat)
}

// NoteDeath records that a session was just declared dead. beat is the session's last heartbeat, why is a value for
// Death.Why, and by is the name of the node that has declared the death.
func (c Store) NoteDeath(ctx context.Context, session string, beat int64, why, by string) error {
	now, err := c.AskTime(ctx, jobdata.SharedName)
	if err == nil {
		err = c.PushJSON(ctx, "deaths", Death{Session: session, LastBeat: time.UnixMilli(beat).UTC(), At: now, Why: why, By: by}, maxDeathNotes)
	}
	return store.Wrap("note a death", "", "", err)
}

// NoteRecovery records that the jobs of a session were just recovered. by is the name of the node that has
// recovered them. NoteRecovery ignores a session that has stopped normally and left no jobs.
func (c Store) NoteRecovery(ctx context.Context, session string, got Reclaimed, by string) error {
	d := Death{Session: session, By: by, Jobs: got.Jobs(), Dead: got.Dead}
	beat, err := c.Redis.ZScore(ctx, c.Keys.Shared("lost"), session).Result()
	if err == nil {
		d.LastBeat = time.UnixMilli(int64(beat)).UTC()
	} else if d.Jobs == 0 {
		return nil
	}
	if d.RecoveredAt, err = c.AskTime(ctx, jobdata.SharedName); err == nil {
		err = c.PushJSON(ctx, "deaths", d, maxDeathNotes)
	}
	return store.Wrap("note a recovery", "", "", err)
}

// Deaths returns about the last 100 deaths, the newest first, with one command.
func (c Store) Deaths(ctx context.Context) ([]Death, error) {
	list, err := c.Redis.LRange(ctx, c.Keys.Shared("deaths"), 0, maxDeathNotes-1).Result()
	return parseDeaths(list), store.Wrap("read deaths", "", "", err)
}

// parseDeaths merges the notes of the list deaths by session.
func parseDeaths(list []string) (out []Death) {
	for _, note := range slices.Backward(store.DecodeEach[Death](list)) {
		i := slices.IndexFunc(out, func(d Death) bool { return d.Session == note.Session })
		if i < 0 {
			i, out = len(out), append(out, Death{Session: note.Session, By: note.By})
		}
		d := &out[i]
		if note.Jobs > 0 || d.RecoveredAt.IsZero() {
			d.RecoveredAt = note.RecoveredAt
		}
		d.At, d.LastBeat, d.Why = cmp.Or(note.At, d.At, d.RecoveredAt), cmp.Or(note.LastBeat, d.LastBeat), cmp.Or(note.Why, d.Why)
		d.Jobs, d.Dead = d.Jobs+note.Jobs, d.Dead+note.Dead
		if !d.RecoveredAt.IsZero() && d.RecoveredAt.Before(d.At) { // the two notes were written at nearly the same time
			d.At = d.RecoveredAt
		}
	}
	slices.Reverse(out)
	return out
}

// ForgetNodes ends all sessions of a restored backup, without reporting their nodes as lost. The sweeper
// then recovers their jobs.
func (c Store) ForgetNodes(ctx context.Context) error {
	live, _, err := c.Sessions(ctx)
	for session, beat := range live {
		if err == nil {
			_, err = c.MarkDead(ctx, session, beat)
		}
	}
	if err != nil {
		return err
	}
	return store.Wrap("forget nodes", "", "", c.Redis.Del(ctx, c.Keys.Shared("lost")).Err())
}
