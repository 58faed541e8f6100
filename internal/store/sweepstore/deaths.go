package sweepstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// maxDeathNotes bounds the list of deaths. A death has two notes.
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
	Jobs        int       `json:"jobs,omitempty"`        // that were recovered
	Dead        int       `json:"dead,omitempty"`        // those of Jobs that had no attempt left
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

// Took returns the time from the last heartbeat to the recovery; 0 if one is unknown.
func (d Death) Took() time.Duration {
	if d.LastBeat.IsZero() || d.RecoveredAt.IsZero() {
		return 0
	}
	return d.RecoveredAt.Sub(d.LastBeat)
}

// NoteDeath notes that the node by has just marked a session dead. beat is its last heartbeat.
func (c Store) NoteDeath(ctx context.Context, session string, beat int64, why, by string) error {
	now, err := c.AskTime(ctx, jobdata.SharedName)
	if err == nil {
		err = c.PushJSON(ctx, "deaths", Death{Session: session, LastBeat: time.UnixMilli(beat).UTC(), At: now, Why: why, By: by}, maxDeathNotes)
	}
	return store.Wrap("note a death", "", "", err)
}

// NoteRecovery notes that the node by has just recovered jobs of a session. It ignores a
// session that signed off without jobs.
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
		if !d.RecoveredAt.IsZero() && d.RecoveredAt.Before(d.At) { // both are noted at the same time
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
