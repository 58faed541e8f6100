package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// The jobs of a strict group must run in their order, and none may be skipped. Suppose that a program enqueues the
// jobs 1, 2 and 3 of such a group in one batch, and job 2 is refused because its payload is too large. If job 3
// were stored, it would run without job 2. So a batch remembers its failures in a Stops, and refuses job 3 too. The
// jobs of other groups are still stored.

// Stops keeps a batch of enqueues from leaving a gap in a strict group. After a job was not stored, Stops
// refuses a later job of the same group if either of the two jobs is strict. If the group of the failed job
// is not known, it refuses all later strict jobs. The zero value is ready to use.
type Stops struct {
	mu    sync.Mutex
	first map[stopKey]stop
}

// BatchJob is what Stops must know of a job.
type BatchJob struct {
	At           int // its position in the batch
	Queue, Group string
	Order        jobdata.Order
}

// UnknownGroup is the Group of a job that cannot be read.
const UnknownGroup = " "

// stopKey names the jobs that a failure stops. The zero value stands for all groups, and is used if the group of
// the failed job is unknown. A key with strict records a failed job that was strict itself, and so also stops later
// jobs that are not strict.
type stopKey struct {
	queue, group string
	strict       bool
}

// stop is the first job of a stopKey that was not stored.
type stop struct {
	at  int
	err error // the error that the later jobs get
}

// maxStops limits the memory that an endless batch can use. Once so many stops are recorded, a further failure
// stops the strict jobs of all groups.
const maxStops = 200_000

// LeavesGap reports whether the error of an enqueue means that the job may be missing in its group.
func LeavesGap(err error) bool {
	return err != nil && !errors.Is(err, jobdata.ErrExists) && !errors.Is(err, jobdata.ErrReserved) && !errors.Is(err, jobdata.ErrDuplicate) && !errors.Is(err, jobdata.ErrUnconfirmed)
}

// Fail notes that a job was not stored. It reports whether that can stop later jobs.
func (s *Stops) Fail(j BatchJob, cause error) bool {
	ungrouped := j.Group == "" || j.Group == jobdata.NoGroup
	if ungrouped && j.Order == "" {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := stopKey{queue: cmp.Or(j.Queue, jobdata.DefaultQueue), group: j.Group}
	if ungrouped || jobdata.CheckGroup(j.Group) != nil || jobdata.CheckName("queue", key.queue) != nil || len(s.first) >= maxStops {
		s.note(stopKey{}, j.At, fmt.Errorf("the order is strict, and an earlier job that may be of this group was not stored%w", jobdata.BadInput))
		return true
	}
	err := stopError(j.Group, cause)
	s.note(key, j.At, err)
	key.strict = j.Order != "" && j.Order != jobdata.OrderSkipDead
	if key.strict { // a misspelt order counts as strict too
		s.note(key, j.At, err)
	}
	return true
}

func (s *Stops) note(key stopKey, at int, err error) {
	if s.first == nil {
		s.first = map[stopKey]stop{}
	}
	if old, ok := s.first[key]; !ok || at < old.at {
		s.first[key] = stop{at, err}
	}
}

// stopError returns the error for the jobs that follow a failed job of their group. It wraps the same sort of error
// as cause, so that a caller treats both jobs alike. But it never says that a later job may be stored, or is too
// large, because that is true only of the failed job.
func stopError(group string, cause error) error {
	text := "the order is strict, and an earlier job of group " + group
	switch {
	case IsUnknown(cause):
		return errors.New(text + " may not be stored")
	case errors.Is(cause, jobdata.ErrBadInput):
		return fmt.Errorf("%s was not stored%w", text, jobdata.BadInput)
	case errors.Is(cause, jobdata.ErrQueueFull):
		cause = jobdata.ErrQueueFull // without the id of the earlier job
	}
	return fmt.Errorf("%s was not stored: %w", text, cause)
}

// Check returns an error if the job must not be stored, because an earlier job of the batch has failed.
func (s *Stops) Check(j BatchJob) error {
	if j.Group == "" {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	strict := j.Order == jobdata.OrderStrict
	if first, ok := s.first[stopKey{cmp.Or(j.Queue, jobdata.DefaultQueue), j.Group, !strict}]; ok && first.at < j.At {
		return first.err
	}
	if first, ok := s.first[stopKey{}]; ok && strict && first.at < j.At {
		return first.err
	}
	return nil
}
