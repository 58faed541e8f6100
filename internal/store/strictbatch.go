package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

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

// stopKey is a group, or with the zero value all groups. With strict it stands only for strict jobs.
type stopKey struct {
	queue, group string
	strict       bool
}

// stop is the first job of a stopKey that was not stored.
type stop struct {
	at  int
	err error // for the later jobs
}

// maxStops limits the memory of an endless batch. Further failures stop all groups.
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
	if key.strict { // also a misspelt order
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

// stopError is of the same kind as its cause, so a caller treats both jobs alike. But it never says
// that the later job may be stored, or is too large.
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

// Check returns an error if the job must not be stored.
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
