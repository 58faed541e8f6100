package historystore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Suppose that a kind is broken, and each of ten nodes has seen two of its errors. No circuit breaker reports that,
// because no single node has a long streak of failures. Together, however, these are twenty errors without a
// completion, which an operator should see. So the nodes add up their errors in the queue's hash kinderrors. The
// value of a kind is:
//
//	<ms of the first error> <ms of the last> <errors> <id of the job, or * for several jobs> <the last error>
//
// The value no longer counts once the sorted set worked shows a completion of the kind after the first error.

// severalJobs stands in place of a job's id if the errors come from more than one job.
const severalJobs = "*"

// Errors describes the attempts of a kind that have failed since a job of the kind last completed.
type Errors struct {
	First, Last time.Time
	Count       int64
	Text        string // the text of the last error

	job string // the id of the job that had all these errors, or severalJobs
}

// AreOfSeveralJobs is false if one bad job explains all the errors.
func (e Errors) AreOfSeveralJobs() bool { return e.job == severalJobs }

// ParseErrors reads a value of the hash kinderrors. It returns the zero value for a text that it cannot read.
func ParseErrors(value string) Errors {
	fields := strings.SplitN(value, " ", 5)
	if len(fields) < 5 {
		return Errors{}
	}
	at := func(ms string) time.Time { return time.UnixMilli(jobdata.ParseInt(ms)).UTC() }
	return Errors{First: at(fields[0]), Last: at(fields[1]), Count: jobdata.ParseInt(fields[2]), job: fields[3], Text: fields[4]}
}

// unsentErrors is the part of an Activity that collects errors.
type unsentErrors struct {
	hasFailed atomic.Bool // an error came after the last completion; if not, a completion can skip the mutex

	mu       sync.Mutex
	errors   Errors
	isStored bool // this node has sent errors, so it must also tell Redis when a job completes again
}

func (u *unsentErrors) add(at time.Time, job, text string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.hasFailed.Store(true)
	if cmp.Or(u.errors.job, job) != job {
		job = severalJobs
	}
	u.errors = Errors{First: cmp.Or(u.errors.First, at), Last: at, Count: u.errors.Count + 1, Text: text, job: job}
}

// end forgets the errors, because a job has completed.
func (u *unsentErrors) end() {
	if !u.hasFailed.Load() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.hasFailed.Store(false)
	u.errors = Errors{}
}

// take returns the errors since its last call, and forgets them. isNews is true if there are errors to send, or if
// a job has completed after errors were sent.
func (u *unsentErrors) take() (e Errors, isNews bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	e, u.errors = u.errors, Errors{}
	isNews = e.Count > 0 || (u.isStored && !u.hasFailed.Load())
	u.isStored = u.hasFailed.Load()
	return e, isNews
}

// sendErrors sends the new errors of each kind to Redis. It makes no call for a queue that has no news.
func (c Store) sendErrors(ctx context.Context, all []*Activity) (err error) {
	const argsOfKind = 6
	byQueue := map[string][]any{}
	for _, a := range all {
		if e, isNews := a.errors.take(); isNews {
			byQueue[a.Queue] = append(byQueue[a.Queue], a.Kind, e.First.UnixMilli(), e.Last.UnixMilli(), e.Count, e.job, e.Text)
		}
	}
	for queue, args := range byQueue {
		for some := range slices.Chunk(args, argsOfKind*kindsAtOnce) {
			_, failure := c.Run(ctx, store.KindErrorsScript, queue, append([]any{workedKept.Milliseconds()}, some...)...)
			err = errors.Join(err, store.Wrap("send activity", queue, "", failure))
		}
	}
	return err
}
