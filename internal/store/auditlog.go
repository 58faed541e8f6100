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

// When a queue is paused or a thousand jobs are gone, operators want to know who did that, and when. The audit log
// records such actions in two shared lists, each of which keeps its newest 1,000 entries: "acts" for the actions of
// people, and "routine" for the actions of programs. The name of the acting user travels in the context (see
// WithActor), so the functions in between need no argument for it.

// AuditEntry is an entry of the audit log.
type AuditEntry struct {
	At     time.Time `json:"at"`   // by Redis's clock; Record sets it
	Who    string    `json:"who"`  // the name of a token, cli:USER@HOST, node:NAME, http-open or Sentinel
	What   string    `json:"what"` // one of the constants below
	Queue  string    `json:"queue,omitempty"`
	Target string    `json:"target,omitempty"` // a job id, flow, group, node, schedule or rule
	Count  int       `json:"count,omitempty"`  // how many jobs the action has changed
	Detail string    `json:"detail,omitempty"` // such as the filter or the new limit; never a payload
	Kind   string    `json:"kind,omitempty"`   // the kind of the single job, or of the schedule's jobs (format 1.8)
	// the id of the job, if the action has changed or started only one (format 1.8)
	Job string `json:"job,omitempty"`

	// IsRoutine puts the entry into the list "routine" (format 1.8), so that the frequent calls of programs cannot
	// push the actions of people out of the list "acts".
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

// VisibleEntries filters the audit log for a reader who may use only some queues. It keeps the entries of those
// queues. If such an entry says that jobs went to another queue, it hides the name of that queue and the jobs' kind
// there.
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

// WithActor returns a context that names the user who acts. Record writes the name into the audit log, and a pause
// of a queue stores it for QueueInfo.PausedBy.
func WithActor(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, actorKey{}, who)
}

// Actor returns the name that WithActor has set, or "".
func Actor(ctx context.Context) string {
	who, _ := ctx.Value(actorKey{}).(string)
	return jobdata.Shorten(who, 1000) // a user's name has up to 800 bytes, and its token follows
}

// Record adds an action to the audit log. a.Who defaults to Actor(ctx). The action has already happened, so Record
// writes the entry even if ctx has ended, and the caller must not report the action as failed if Record returns an
// error.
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

// PushJSON adds v, as JSON, to the front of a shared list, and cuts the list to its newest most entries. It works
// on a full Redis.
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

// DecodeEach decodes each text of a list as JSON. It skips the texts that it cannot decode.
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

// ParsePause returns when and by whom a queue was paused. value is the field "paused" of the queue's hash meta:
// "<ms> <who>", or only "1" if an older release has paused the queue.
func ParsePause(value string) (at time.Time, who string) {
	if ms, who, ok := strings.Cut(value, " "); ok {
		return time.UnixMilli(jobdata.ParseInt(ms)).UTC(), who
	}
	return time.Time{}, ""
}
