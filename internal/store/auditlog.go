package store

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// AuditEntry is an entry of the audit log.
type AuditEntry struct {
	At     time.Time `json:"at"`   // by Redis's clock; Record sets it
	Who    string    `json:"who"`  // the name of a token, cli:USER@HOST, node:NAME or http-open
	What   string    `json:"what"` // one of the constants below
	Queue  string    `json:"queue,omitempty"`
	Target string    `json:"target,omitempty"` // a job id, flow, group, node, schedule or rule
	Count  int       `json:"count,omitempty"`  // jobs that it changed
	Detail string    `json:"detail,omitempty"` // such as the filter or the new limit; never a payload
	Kind   string    `json:"kind,omitempty"`   // of the one job or the schedule (format 1.8)
	Job    string    `json:"job,omitempty"`    // the one job that it changed or started (format 1.8)

	// IsRoutine puts the entry into the list routine (format 1.8). So the calls of programs cannot push
	// the actions of people out of the list acts.
	IsRoutine bool `json:"-"`
}

// The values of AuditEntry.What.
const (
	ActionRetry          = "retry"
	ActionCancel         = "cancel"
	ActionRemove         = "remove"
	ActionReschedule     = "reschedule"
	ActionEdit           = "edit"
	ActionCopy           = "copy"
	ActionEnqueue        = "enqueue"
	ActionSignal         = "signal"
	ActionPause          = "pause"
	ActionResume         = "resume"
	ActionCreateQueue    = "create queue"
	ActionForgetLimits   = "forget limits"
	ActionResetLimits    = "reset limits"
	ActionLimit          = "limit"
	ActionRemoveQueue    = "remove queue"
	ActionLimitGroup     = "limit group"
	ActionResetGroup     = "reset group"
	ActionPauseGroup     = "pause group"
	ActionResumeGroup    = "resume group"
	ActionDrain          = "drain node"
	ActionResumeNode     = "resume node"
	ActionUnlock         = "remove sweeper lock"
	ActionSetSchedule    = "set schedule"
	ActionRemoveSchedule = "remove schedule"
	ActionPauseSchedule  = "pause schedule"
	ActionResumeSchedule = "resume schedule"
	ActionRunSchedule    = "run schedule"
	ActionRetryFlow      = "retry flow"
	ActionCancelFlow     = "cancel flow"
	ActionSkipFlow       = "skip in flow"
	ActionRemoveFlow     = "remove flow"
	ActionSilence        = "silence"
	ActionUnsilence      = "unsilence"
	ActionFailover       = "failover"
)

const (
	// MaxAuditEntries is how many entries the audit log keeps in its two lists.
	MaxAuditEntries = 2 * auditListSize
	auditListSize   = 1000

	recordTimeout = 3 * time.Second
)

// destination matches the part of AuditEntry.Detail that says to which queue an edit or a copy has sent jobs, and
// which kind they have there.
var destination = regexp.MustCompile(`(?:new kind [^ ,]+, )?(new priority \d, )?new queue ([^ ,]+)`)

// VisibleEntries returns the entries of the queues that a reader may use, without the names and kinds of other queues.
func VisibleEntries(all []AuditEntry, mayUse func(queue string) bool) (visible []AuditEntry) {
	for _, a := range all {
		if a.Queue == "" || !mayUse(a.Queue) {
			continue
		}
		if m := destination.FindStringSubmatch(a.Detail); m != nil && !mayUse(m[2]) {
			a.Detail = strings.Replace(a.Detail, m[0], m[1]+"new queue (hidden)", 1)
			if a.What == ActionCopy { // its Kind is the kind of the copy
				a.Kind = ""
			}
		}
		visible = append(visible, a)
	}
	return visible
}

type actorKey struct{}

// WithActor names who acts. Record uses the name, and Pause stores it for QueueInfo.PausedBy.
func WithActor(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, actorKey{}, who)
}

// Actor returns the name that WithActor has set, or "".
func Actor(ctx context.Context) string {
	who, _ := ctx.Value(actorKey{}).(string)
	return jobdata.Shorten(who, 1000) // a user's name has up to 800 bytes, and its token follows
}

// Record adds an action that has happened to the audit log, also if ctx has ended. Who
// defaults to Actor(ctx). An error must not fail the action.
func (c *Store) Record(ctx context.Context, a AuditEntry) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	now, err := c.AskTime(ctx, jobdata.SharedName)
	if err == nil {
		a.At, a.Who = now.Truncate(time.Millisecond), cmp.Or(a.Who, Actor(ctx))
		a.Target, a.Detail = jobdata.Shorten(a.Target, 250), jobdata.Shorten(a.Detail, 300)
		list := "acts"
		if a.IsRoutine {
			list = "routine"
		}
		err = c.PushJSON(ctx, list, a, auditListSize)
	}
	return Wrap("write the audit log", "", "", err)
}

// AuditLog returns the newest n entries of both lists of the audit log, the newest first.
func (c *Store) AuditLog(ctx context.Context, n int) ([]AuditEntry, error) {
	pipe := c.Pipeline()
	acts, routine := pipe.LRange(ctx, c.Keys.Shared("acts"), 0, int64(n-1)), pipe.LRange(ctx, c.Keys.Shared("routine"), 0, int64(n-1))
	err := PipelineError(pipe.Exec(ctx))
	a, b := DecodeEach[AuditEntry](acts.Val()), DecodeEach[AuditEntry](routine.Val())
	all := make([]AuditEntry, 0, min(n, len(a)+len(b)))
	for len(all) < cap(all) { // each list keeps its order, also if the clock was set back
		if len(b) == 0 || len(a) > 0 && !a[0].At.Before(b[0].At) {
			all, a = append(all, a[0]), a[1:]
		} else {
			all, b = append(all, b[0]), b[1:]
		}
	}
	return all, Wrap("read the audit log", "", "", err)
}

// PushJSON adds v to the head of a shared list of limited length.
func (c *Store) PushJSON(ctx context.Context, list string, v any, most int64) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return c.Force(ctx, func(pipe Pipe) {
		pipe.LPush(ctx, c.Keys.Shared(list), text)
		pipe.LTrim(ctx, c.Keys.Shared(list), 0, most-1)
	})
}

// DecodeEach skips values that it cannot read.
func DecodeEach[T any](list []string) []T {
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
		return time.UnixMilli(jobdata.ParseInt(ms)).UTC(), who
	}
	return time.Time{}, ""
}
