package queue

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// An operator selects jobs with conditions such as "the jobs of the kind mail.send that have timed out in the last
// hour". Listings, counts and bulk operations all take these conditions as a Filter. The client checks most
// conditions itself, on the record of each job (fitsSearched). Payloads are searched inside Redis instead, so that
// they need not be transferred: see search.go.

// Filter selects jobs for Search, Count and bulk operations such as CancelAll. A job must match every field that
// is set. The zero value matches all jobs. If a job has ended and only its id is still reserved, it matches no
// condition on its kind, error or time.
type Filter struct {
	// Kinds selects the jobs that have any of these kinds.
	Kinds []string

	// Group selects the jobs of this group. NoGroup selects the jobs without a group.
	Group string

	// Reasons selects the jobs whose last error has any of these reasons, such as ReasonTimeout.
	Reasons []string

	// Error selects the jobs whose last error contains this text, ignoring case.
	Error string

	// Cause selects the jobs whose last error has this cause. It is a code from DeadGroup.Cause.
	Cause string

	// HasFailed selects the jobs that have an error (true) or that have none (false). nil selects both. A delayed
	// job counts as failed only if it waits for a retry, not if it waits for a due time that an enqueue or a
	// reschedule gave it.
	HasFailed *bool

	// Since and Until select the jobs whose time is at or after Since, and before Until. A zero value sets no
	// bound. The time is FinishedAt for a dead, completed or cancelled job, DueAt for a delayed job, and
	// EnqueuedAt for a waiting or active job.
	Since, Until time.Time

	// Payload selects the jobs whose payload contains this text, even if JSON has escaped the text there. It may
	// have at most 256 bytes. [Client.Search] describes the cost.
	Payload string

	// Meta selects the jobs whose metadata contains all these pairs.
	Meta Meta

	// IDs selects the jobs that have any of these ids.
	IDs []string

	// Limit is the most jobs to select. The default, 0, means no limit.
	Limit int

	// Shift is an optional function that returns the offsets to add to Since and Until for the jobs of a queue.
	// Use it for relative times such as "the last hour" on a Redis Cluster, where each master has its own clock.
	Shift func(queue string) (since, until time.Duration) `json:"-"`

	scope      bulkstore.Scope // ties the call to the other calls of one action of an operator
	onSearched func(jobs int)  // called after each step of a search, with the number of jobs that the step has read
}

// statesOf returns the states that s stands for. Unfinished stands for waiting, delayed and active, unless the
// scope narrows it to some of these states.
func (f *Filter) statesOf(s State) []State {
	switch {
	case s != Unfinished:
		return []State{s}
	case f.scope.States != nil:
		return f.scope.States
	}
	return bulkstore.UnfinishedStates
}

// lasting returns the filter without its conditions on errors and times, because a job can stop matching those
// conditions when it runs or changes its state.
func (f Filter) lasting() Filter {
	f.Reasons, f.Error, f.Cause, f.HasFailed = nil, "", "", nil
	f.Since, f.Until = time.Time{}, time.Time{}
	return f
}

// reads reports whether the filter has a condition for which the record of each job must be read. IDs and Limit are
// not such conditions.
func (f *Filter) reads() bool {
	return len(f.Kinds) > 0 || f.Group != "" || len(f.Reasons) > 0 || f.Error != "" || f.Cause != "" || f.HasFailed != nil ||
		!f.Since.IsZero() || !f.Until.IsZero() || f.searches()
}

// check returns an error for the first invalid field.
func (f *Filter) check() error {
	for _, kind := range f.Kinds {
		if err := jobdata.CheckName("kind", kind); err != nil {
			return err
		}
	}
	for _, reason := range f.Reasons {
		if !slices.Contains(Reasons, reason) {
			return fmt.Errorf("reason %q: must be one of %s%w", jobdata.Shorten(reason, 40), strings.Join(Reasons, ", "), jobdata.BadInput)
		}
	}
	if f.Group != "" {
		if err := jobdata.CheckGroup(f.Group); err != nil {
			return err
		}
	}
	if f.Cause != "" {
		if err := errorcause.CheckCode(f.Cause); err != nil {
			return err
		}
	}
	switch {
	case !f.Since.IsZero() && !f.Until.IsZero() && !f.Since.Before(f.Until):
		return fmt.Errorf("since %v: must be before until %v%w", f.Since.UTC().Format(time.RFC3339), f.Until.UTC().Format(time.RFC3339), jobdata.BadInput)
	case f.Limit < 0:
		return fmt.Errorf("limit %d: must not be negative%w", f.Limit, jobdata.BadInput)
	}
	return f.checkSearch()
}

// fitsSearched reports whether a job matches the filter. It does not look at the payload, because Client.search
// has already checked the payload.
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
	hasFailed := len(r.Errors) > 0 && !m.isPlanned
	switch { // each case is a reason to reject the job
	case r.onlyID(),
		len(f.Kinds) > 0 && !slices.Contains(f.Kinds, r.Kind),
		f.Group != "" && f.Group != cmp.Or(r.Group, NoGroup),
		len(f.Reasons) > 0 && !slices.Contains(f.Reasons, last.Reason),
		f.Error != "" && !containsFold(last.Error, f.Error) && !containsFold(jobdata.Unescape(last.Error), f.Error),
		f.HasFailed != nil && *f.HasFailed != hasFailed,
		!hasPairs(r.Meta, f.Meta),
		f.Cause != "" && f.Cause != causeOf(r),
		!f.Since.IsZero() && at.Before(f.Since.Add(since)):
		return false
	case f.Until.IsZero():
		return true
	}
	return !at.IsZero() && at.Before(f.Until.Add(until))
}

// containsFold reports whether text contains part, ignoring case. It does not convert a part that is too long to
// occur in text.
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
