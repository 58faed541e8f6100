package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A rule finds nothing if its figures are missing or old, and that must not pass for good news. This file lists what
// the overview cannot see, so that the headline names it instead of saying "All is well".

const (
	longestAge = 5 * time.Minute
	// unreadFor is how long a failed read counts. The overview normally repeats a read within that time, so the
	// entry stays for as long as the read fails.
	unreadFor = 45 * time.Second
)

// Values of Unknown.What that several places use.
const (
	ofQueues    = "the queues"
	ofHistory   = "the history"
	ofStuckJobs = "the waiting jobs"
	ofSchedules = "the schedules"
	ofRedis     = "Redis"
	ofFlows     = "the flows"
)

// Unknown is a part of the overview that could not be read, or whose figures are older than five minutes.
type Unknown struct {
	What   string `json:"what"` // completes "the state of", such as "the schedules"
	Why    string `json:"why"`  // one sentence, which can name any queue
	Advice string `json:"advice"`
}

// String says what is unknown, and why.
func (u Unknown) String() string {
	return strings.TrimSpace("The state of " + u.What + " is unknown. " + u.Why)
}

type failedRead struct {
	err error
	at  time.Time
}

func (r *reader) noteUnread(what string, err error) { r.unread[what] = failedRead{err, time.Now()} }

// unknown returns what the snapshot lacks, sorted by What.
func (r *reader) unknown(s *Snapshot) []Unknown {
	all := map[string]Unknown{}
	checkAge := func(what string, age time.Duration, advice string) {
		if age > longestAge {
			all[what] = Unknown{what, fmt.Sprintf("The figures are %s old.", span(age)), advice}
		}
	}
	const readAll = `"kelpie top --once" reads them anew`
	checkAge(ofSchedules, s.SchedulesAge, readAll)
	if until := s.Total.History.Until; !until.IsZero() && s.Sweeper.Node != "" { // a missing sweeper is a problem already
		checkAge(ofHistory, s.At.Sub(until), "the sweeper adds to the history each minute, so look at its log; "+`"kelpie sweeper" names its node`)
	}
	for _, q := range r.queues {
		if q.changed && !q.countedAt.IsZero() && !q.Counting {
			checkAge(ofQueues, r.polledAt.Sub(q.countedAt), readAll)
		}
		if q.open() > 0 && !q.searchedAt.IsZero() && !q.Broken {
			checkAge(ofStuckJobs, s.At.Sub(q.searchedAt), readAll)
		}
	}
	maps.DeleteFunc(r.unread, func(_ string, f failedRead) bool { return time.Since(f.at) > unreadFor })
	for what, f := range r.unread {
		all[what] = Unknown{what, sentence(f.err.Error()), `"kelpie doctor" checks Redis, and names each key that has the wrong type`}
	}
	return view.Map(slices.Sorted(maps.Keys(all)), func(what string) Unknown { return all[what] })
}
