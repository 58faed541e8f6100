package queue

import (
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A unique key keeps a program from enqueuing the same work twice. For example, ten changes to a product should
// rebuild its search index only once, so all ten jobs get the product's id as their key. This file defines what can
// happen to the later jobs, and validates the options. Redis compares the keys when it stores a job.

// Duplicate says what happens when a job is enqueued while another job has the same JobOptions.Unique key. Set
// it in JobOptions.OnDuplicate.
type Duplicate string

// The policies for duplicates. The effect of DuplicateReplace and DuplicateUpdate depends on the existing job:
//
//   - A waiting or delayed job gets the new payload and options, and all its attempts back. It keeps its id,
//     group and order.
//   - A running job is never changed. The new job is stored and takes over the key, and the running job
//     starts no further attempt.
//   - If UniqueFor still reserves the key and no job waits, the new job is refused.
const (
	// DuplicateRefuse stores nothing, and the enqueue returns ErrDuplicate. It is the default.
	DuplicateRefuse Duplicate = "refuse"

	// DuplicateReplace overwrites the existing job, including its due time. With a Delay, this debounces the
	// job.
	DuplicateReplace Duplicate = "replace"

	// DuplicateUpdate overwrites the existing job, but keeps its due time.
	DuplicateUpdate Duplicate = "update"
)

// Limits of unique jobs.
const (
	// MaxUniqueKey is the largest length of JobOptions.Unique, in bytes.
	MaxUniqueKey = 512

	// MaxUniqueFor is the largest value of JobOptions.UniqueFor.
	MaxUniqueFor = 366 * 24 * time.Hour
)

func (o *JobOptions) checkUnique() error {
	switch {
	case o.Unique == "" && o.UniqueFor == 0 && o.UniqueWhile == "" && o.OnDuplicate == "":
	case o.Unique == "":
		return fmt.Errorf("the job has options for unique jobs, but no unique key%w", jobdata.BadInput)
	case o.ID != "":
		return fmt.Errorf("id and unique key: give one of them%w", jobdata.BadInput)
	case len(o.Unique) > MaxUniqueKey:
		return fmt.Errorf("unique key of %d bytes: must be at most %d%w", len(o.Unique), MaxUniqueKey, jobdata.BadInput)
	case o.UniqueFor < 0 || o.UniqueFor > MaxUniqueFor:
		return fmt.Errorf("unique for %v: must be 0 to 1 year%w", o.UniqueFor, jobdata.BadInput)
	case o.UniqueWhile != "" && o.UniqueWhile != Waiting:
		return fmt.Errorf("unique while %q: must be waiting%w", jobdata.Shorten(string(o.UniqueWhile), 20), jobdata.BadInput)
	case !slices.Contains([]Duplicate{"", DuplicateRefuse, DuplicateReplace, DuplicateUpdate}, o.OnDuplicate):
		return fmt.Errorf("on duplicate %q: must be refuse, replace or update%w", jobdata.Shorten(string(o.OnDuplicate), 20), jobdata.BadInput)
	}
	return nil
}
