package store

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Act is an entry of the audit log.
type Act struct {
	At     time.Time `json:"at"`   // by Redis's clock; Record sets it
	Who    string    `json:"who"`  // the name of a token, cli:USER@HOST, node:NAME or http-open
	What   string    `json:"what"` // one of the constants below
	Queue  string    `json:"queue,omitempty"`
	Target string    `json:"target,omitempty"` // a job id, flow, group, node, schedule or rule
	Count  int       `json:"count,omitempty"`  // jobs that it changed
	Detail string    `json:"detail,omitempty"` // such as the filter or the new limit; never a payload
}

// The values of Act.What.
const (
	ActRetry          = "retry"
	ActCancel         = "cancel"
	ActRemove         = "remove"
	ActReschedule     = "reschedule"
	ActEdit           = "edit"
	ActCopy           = "copy"
	ActEnqueue        = "enqueue"
	ActSignal         = "signal"
	ActPause          = "pause"
	ActResume         = "resume"
	ActCreateQueue    = "create queue"
	ActForgetLimits   = "forget limits"
	ActResetLimits    = "reset limits"
	ActLimit          = "limit"
	ActRemoveQueue    = "remove queue"
	ActLimitGroup     = "limit group"
	ActResetGroup     = "reset group"
	ActPauseGroup     = "pause group"
	ActResumeGroup    = "resume group"
	ActDrain          = "drain node"
	ActResumeNode     = "resume node"
	ActUnlock         = "remove sweeper lock"
	ActSetSchedule    = "set schedule"
	ActRemoveSchedule = "remove schedule"
	ActPauseSchedule  = "pause schedule"
	ActResumeSchedule = "resume schedule"
	ActRunSchedule    = "run schedule"
	ActRetryFlow      = "retry flow"
	ActCancelFlow     = "cancel flow"
	ActSkipFlow       = "skip in flow"
	ActRemoveFlow     = "remove flow"
	ActSilence        = "silence"
	ActUnsilence      = "unsilence"
	ActFailover       = "failover"
)

const (
	// MaxActs is how many entries the audit log keeps.
	MaxActs = 1000

	maxDeathNotes = 200 // a death has two
	recordTimeout = 3 * time.Second
)

type actorKey struct{}

// WithActor names who acts. Record uses the name, and Pause stores it for QueueInfo.PausedBy.
func WithActor(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, actorKey{}, who)
}

// Actor returns the name that WithActor has set, or "".
func Actor(ctx context.Context) string {
	who, _ := ctx.Value(actorKey{}).(string)
	return Shorten(who, 200)
}

// Record adds an action that has happened to the audit log, also if ctx has ended. Who
// defaults to Actor(ctx). An error must not fail the action.
func (c *Store) Record(ctx context.Context, a Act) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	now, err := c.ask(ctx, SharedName)
	if err == nil {
		a.At, a.Who = now.Truncate(time.Millisecond), cmp.Or(a.Who, Actor(ctx))
		a.Target, a.Detail = Shorten(a.Target, 250), Shorten(a.Detail, 300)
		err = c.pushJSON(ctx, "acts", a, MaxActs)
	}
	return Wrap("write the audit log", "", "", err)
}

// Acts returns the newest n entries of the audit log, the newest first, with one command.
func (c *Store) Acts(ctx context.Context, n int) ([]Act, error) {
	list, err := c.Redis.LRange(ctx, c.Keys.Shared("acts"), 0, int64(n-1)).Result()
	return decodeEach[Act](list), Wrap("read the audit log", "", "", err)
}

// pushJSON adds v to the head of a shared list of limited length.
func (c *Store) pushJSON(ctx context.Context, list string, v any, most int64) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return c.Force(ctx, func(pipe redis.Pipeliner) {
		pipe.LPush(ctx, c.Keys.Shared(list), text)
		pipe.LTrim(ctx, c.Keys.Shared(list), 0, most-1)
	})
}

// decodeEach skips values that it cannot read.
func decodeEach[T any](list []string) []T {
	out := make([]T, 0, len(list))
	for _, text := range list {
		var v T
		if json.Unmarshal([]byte(text), &v) == nil {
			out = append(out, v)
		}
	}
	return out
}

// ParsePause reads the field paused of meta: "<ms> <who>", or "1" from an older release.
func ParsePause(value string) (at time.Time, who string) {
	if ms, who, ok := strings.Cut(value, " "); ok {
		return time.UnixMilli(ParseInt(ms)).UTC(), who
	}
	return time.Time{}, ""
}

// Silence hides a problem for some time.
type Silence struct {
	Key   string    `json:"key"` // names the rule and what it is about
	Who   string    `json:"who"`
	Until time.Time `json:"until"` // by Redis's clock
}

// Silence hides the problem with this key for d, in the name of Actor(ctx). With 0 it shows
// the problem again. It also deletes silences that are over. The caller writes the audit log.
func (c *Store) Silence(ctx context.Context, key string, d time.Duration) error {
	if isLossKey(key) {
		return c.silenceLosses(ctx, key, d)
	}
	return c.silence(ctx, key, d)
}

func (c *Store) silence(ctx context.Context, key string, d time.Duration) error {
	now, err := c.Now(ctx)
	if err != nil {
		return err
	}
	_, over, err := c.silences(ctx, now)
	if err != nil {
		return err
	}
	return Wrap("silence", "", "", c.ForceTx(ctx, func(pipe redis.Pipeliner) {
		pipe.HDel(ctx, c.Keys.Shared("silenced"), append(over, key)...)
		if d > 0 {
			text, _ := json.Marshal(Silence{key, Actor(ctx), now.Add(d)}) // plain fields: cannot fail
			pipe.HSet(ctx, c.Keys.Shared("silenced"), key, text)
		}
	}))
}

// IsSilenced reports whether Silence with 0 would show a problem again.
func (c *Store) IsSilenced(ctx context.Context, key string) (bool, error) {
	now, err := c.Now(ctx)
	if err != nil {
		return false, err
	}
	silences, err := c.Silences(ctx, now)
	if _, found := silences[key]; found || err != nil || !isLossKey(key) {
		return found, err
	}
	losses, err := c.Losses(ctx)
	return slices.ContainsFunc(losses, func(l Loss) bool {
		return l.Key() == key && l.Silenced || key == LossRule && silences[l.Key()].Key != ""
	}), err
}

// Silences returns the silences that hold at now, by key, with one command.
func (c *Store) Silences(ctx context.Context, now time.Time) (map[string]Silence, error) {
	valid, _, err := c.silences(ctx, now)
	return valid, err
}

func (c *Store) silences(ctx context.Context, now time.Time) (valid map[string]Silence, over []string, err error) {
	all, err := c.Redis.HGetAll(ctx, c.Keys.Shared("silenced")).Result()
	valid = map[string]Silence{}
	for key, text := range all {
		var s Silence
		if json.Unmarshal([]byte(text), &s) == nil && s.Until.After(now) {
			valid[key] = s
		} else {
			over = append(over, key)
		}
	}
	return valid, over, Wrap("read silences", "", "", err)
}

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

// The values of Death.Why.
const (
	DeathWitnessed = "silent, and a witness"
	DeathLease     = "silent for a whole lease"
)

// SilentLeases bounds the wait for a silent node or pull worker, whose lease starts again after each
// stall of Redis. It counts as dead once Redis has worked for so many leases in total without its heartbeat.
// One lease would be too little: a worker sends only three heartbeats in it, and each could meet a stall.
const SilentLeases = 3

// Node returns the name of the dead node.
func (d Death) Node() string { return NodeName(d.Session) }

// Took returns the time from the last heartbeat to the recovery; 0 if one is unknown.
func (d Death) Took() time.Duration {
	if d.LastBeat.IsZero() || d.RecoveredAt.IsZero() {
		return 0
	}
	return d.RecoveredAt.Sub(d.LastBeat)
}

// NoteDeath notes that the node by has just marked a session dead. beat is its last heartbeat.
func (c *Store) NoteDeath(ctx context.Context, session string, beat int64, why, by string) error {
	now, err := c.ask(ctx, SharedName)
	if err == nil {
		err = c.pushJSON(ctx, "deaths", Death{Session: session, LastBeat: time.UnixMilli(beat).UTC(), At: now, Why: why, By: by}, maxDeathNotes)
	}
	return Wrap("note a death", "", "", err)
}

// NoteRecovery notes that the node by has just recovered jobs of a session. It ignores a
// session that signed off without jobs.
func (c *Store) NoteRecovery(ctx context.Context, session string, got Reclaimed, by string) error {
	d := Death{Session: session, By: by, Jobs: got.Jobs(), Dead: got.Dead}
	beat, err := c.Redis.ZScore(ctx, c.Keys.Shared("lost"), session).Result()
	if err == nil {
		d.LastBeat = time.UnixMilli(int64(beat)).UTC()
	} else if d.Jobs == 0 {
		return nil
	}
	if d.RecoveredAt, err = c.ask(ctx, SharedName); err == nil {
		err = c.pushJSON(ctx, "deaths", d, maxDeathNotes)
	}
	return Wrap("note a recovery", "", "", err)
}

// Deaths returns about the last 100 deaths, the newest first, with one command.
func (c *Store) Deaths(ctx context.Context) ([]Death, error) {
	list, err := c.Redis.LRange(ctx, c.Keys.Shared("deaths"), 0, maxDeathNotes-1).Result()
	return parseDeaths(list), Wrap("read deaths", "", "", err)
}

// parseDeaths merges the notes of the list deaths by session.
func parseDeaths(list []string) (out []Death) {
	for _, note := range slices.Backward(decodeEach[Death](list)) {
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
