package queue

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// Filter selects jobs of one state. A job must match every field that is set. The zero
// value matches all jobs. A job of which only the id is left matches no
// kind, error or time.
type Filter struct {
	Kinds        []string  // any of these
	Group        string    // NoGroup: the jobs without one
	Reasons      []string  // of the last error, as Failure.Reason has it
	Error        string    // part of the last error's text; case does not matter
	Cause        string    // of the last error: a code that DeadGroups returned
	HasFailed    *bool     // whether the job has an error. A delayed job counts only if it waits for a retry, not for a time that was given to it
	Since, Until time.Time // from and before: when the job ended (dead, completed, cancelled), is due (delayed) or was enqueued (waiting, active)
	Payload      string    // part of the payload, also if JSON has escaped it; at most 256 bytes. See Client.Search
	Meta         Meta      // the job has all these pairs
	IDs          []string  // any of these
	Limit        int       // maximum number of jobs; 0: no limit

	// Shift, if set, returns what to add to Since and Until for a queue. It serves times that count
	// back from now on a Redis Cluster, where each master has its own clock.
	Shift func(queue string) (since, until time.Duration) `json:"-"`

	scope bulkstore.Scope
}

// Within is for Kelpie's own packages and may change with any release.
func (f Filter) Within(s bulkstore.Scope) Filter {
	f.scope = s
	return f
}

// statesOf returns the states that s stands for.
func (f *Filter) statesOf(s State) []State {
	switch {
	case s != Unfinished:
		return []State{s}
	case f.scope.States != nil:
		return f.scope.States
	}
	return bulkstore.UnfinishedStates
}

// lasting returns the filter without the fields whose verdict changes when a job runs or moves.
func (f Filter) lasting() Filter {
	f.Reasons, f.Error, f.Cause, f.HasFailed = nil, "", "", nil
	f.Since, f.Until = time.Time{}, time.Time{}
	return f
}

// reads reports whether the filter needs the record of each job.
func (f *Filter) reads() bool {
	return len(f.Kinds) > 0 || f.Group != "" || len(f.Reasons) > 0 || f.Error != "" || f.Cause != "" || f.HasFailed != nil ||
		!f.Since.IsZero() || !f.Until.IsZero() || f.searches()
}

// check returns an error for the first invalid field.
func (f *Filter) check() error {
	for _, kind := range f.Kinds {
		if err := CheckName("kind", kind); err != nil {
			return err
		}
	}
	for _, reason := range f.Reasons {
		if !slices.Contains(Reasons, reason) {
			return fmt.Errorf("reason %q: must be one of %s%w", store.Shorten(reason, 40), strings.Join(Reasons, ", "), store.BadInput)
		}
	}
	if f.Group != "" {
		if err := store.CheckGroup(f.Group); err != nil {
			return err
		}
	}
	if f.Cause != "" {
		if err := CheckCause(f.Cause); err != nil {
			return err
		}
	}
	switch {
	case !f.Since.IsZero() && !f.Until.IsZero() && !f.Since.Before(f.Until):
		return fmt.Errorf("since %v: must be before until %v%w", f.Since.UTC().Format(time.RFC3339), f.Until.UTC().Format(time.RFC3339), store.BadInput)
	case f.Limit < 0:
		return fmt.Errorf("limit %d: must not be negative%w", f.Limit, store.BadInput)
	}
	return f.checkSearch()
}

// fitsSearched is Fits for a job whose payload Client.search has checked.
func (f *Filter) fitsSearched(m *match) bool {
	r := &m.record
	var last Failure
	if len(r.Errors) > 0 {
		last = r.Errors[0]
	}
	at := whenOf(r)
	var since, until time.Duration
	if f.Shift != nil {
		since, until = f.Shift(r.Queue)
	}
	return !r.onlyID() && (len(f.Kinds) == 0 || slices.Contains(f.Kinds, r.Kind)) &&
		(f.Group == "" || f.Group == cmp.Or(r.Group, NoGroup)) &&
		(len(f.Reasons) == 0 || slices.Contains(f.Reasons, last.Reason)) &&
		(f.Error == "" || containsFold(last.Error, f.Error) || containsFold(store.Unescape(last.Error), f.Error)) &&
		(f.HasFailed == nil || *f.HasFailed == (len(r.Errors) > 0 && !m.isPlanned)) &&
		hasPairs(r.Meta, f.Meta) &&
		(f.Cause == "" || f.Cause == causeOf(r)) &&
		(f.Since.IsZero() || !at.Before(f.Since.Add(since))) && (f.Until.IsZero() || !at.IsZero() && at.Before(f.Until.Add(until)))
}

// containsFold ignores case. It does not read a part that is too long for the text.
func containsFold(text, part string) bool {
	return len(part) <= utf8.UTFMax*len(text) && strings.Contains(strings.ToLower(text), strings.ToLower(part))
}

// whenOf returns the time that Since and Until are compared with.
func whenOf(r *Record) time.Time {
	switch r.State {
	case Delayed:
		return r.DueAt
	case Waiting, Active:
		return r.EnqueuedAt
	}
	return r.FinishedAt
}
