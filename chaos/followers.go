package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// An application can follow the output of a running job through the HTTP API. It must get that output whole and in
// order, even if nodes die meanwhile. So a run whose jobs write output follows each such job that it sees active,
// and changes to the next node whenever a request fails. At the end it reads each output again, and records all
// that it received for the judge.

// followers are the readers of output in a run. In a scenario whose jobs write no output the pointer is nil, and
// finish and close then do nothing.
type followers struct {
	*run
	http    *http.Client
	stop    context.CancelFunc
	looking chan struct{} // closed to end the search for active jobs
	running sync.WaitGroup

	seenMu sync.Mutex
	seen   []evidence.Followed
}

// followerPatience is how long after the end of all jobs a follower may take to notice.
const followerPatience = 10 * time.Second

// followOutputs starts a follower for each job that becomes active.
func (r *run) followOutputs(ctx context.Context) *followers {
	if !r.plan.Settings.Work.Written {
		return nil
	}
	f := &followers{run: r, looking: make(chan struct{})}
	// A soak test keeps no idle connections, because they would count among the open files of the measured node.
	transport := &http.Transport{MaxIdleConnsPerHost: 100, DisableKeepAlives: r.soak != nil}
	f.http = &http.Client{Transport: transport, Timeout: 3 * time.Second}
	ctx, f.stop = context.WithCancel(ctx)
	for _, q := range r.plan.Settings.Queues {
		f.running.Go(func() { f.findActive(ctx, q) })
	}
	return f
}

func (f *followers) findActive(ctx context.Context, q string) {
	for known := map[string]bool{}; ; {
		for _, id := range f.rdb.HKeys(ctx, store.Of(f.space).Key(q, "active")).Val() {
			if !known[id] && (f.soak == nil || strings.HasPrefix(id, evidence.WrittenPrefix)) {
				known[id] = true
				node := len(known)
				f.running.Go(func() { f.follow(ctx, evidence.Followed{Queue: q, ID: id}, node) })
			}
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-f.looking:
			return
		case <-ctx.Done():
			return
		}
	}
}

type outputAnswer struct {
	State        queue.State
	Fence        int64
	Offset, Next int
	Text         string
	More         bool
}

// follow reads until the job has ended. It records nothing for a job that Redis has lost.
func (f *followers) follow(ctx context.Context, got evidence.Followed, node int) {
	for next := 0; !got.HasEnded && ctx.Err() == nil; {
		var a outputAnswer
		status := f.read(ctx, node, fmt.Sprintf("%s/jobs/%s/output?fence=%d&from=%d&wait=1s", got.Queue, url.PathEscape(got.ID), got.Fence, next), &a)
		if status == http.StatusNotFound {
			return
		}
		if status != http.StatusOK {
			node, got.Switches = node+1, got.Switches+1
			_ = history.Sleep(ctx, 50*time.Millisecond) // the loop checks ctx
			continue
		}
		if a.Fence != got.Fence && len(got.Pieces) > 0 {
			got.Pieces, got.Restarts = nil, got.Restarts+1
		}
		if a.Text != "" {
			got.Pieces = append(got.Pieces, evidence.FollowedText{Offset: a.Offset, Text: a.Text})
		}
		got.Fence, next = a.Fence, a.Next
		got.HasEnded = !a.More && slices.Contains([]queue.State{queue.Completed, queue.Dead, queue.Cancelled}, a.State)
	}
	got.Warned = f.isWarned(ctx, got)
	f.seenMu.Lock()
	defer f.seenMu.Unlock()
	f.seen = append(f.seen, got)
}

// isWarned reports whether the log of a job warns that some of its output could not be stored. While Redis does not
// answer, it tries again each second.
func (f *followers) isWarned(ctx context.Context, got evidence.Followed) bool {
	for {
		job, err := f.space.Job(ctx, got.Queue, got.ID)
		if err == nil || errors.Is(err, queue.ErrNoJob) || history.Sleep(ctx, time.Second) != nil {
			return strings.Contains(fmt.Sprint(job.Log), "output could not be stored")
		}
	}
}

// readAgain reads the output of each ended job once more, because a late write by an old attempt must not have
// changed it.
func (f *followers) readAgain(ctx context.Context) {
	ended := slices.DeleteFunc(slices.Clone(f.seen), func(got evidence.Followed) bool { return !got.HasEnded })
	for some := range slices.Chunk(ended, 20) {
		limited, cancel := context.WithTimeout(ctx, followerPatience)
		for _, earlier := range some {
			f.running.Go(func() { f.follow(limited, evidence.Followed{Queue: earlier.Queue, ID: earlier.ID, IsLate: true}, 0) })
		}
		f.running.Wait()
		hasFailed := limited.Err() != nil
		cancel()
		if hasFailed { // the judge reports the readers that did not finish
			return
		}
	}
}

// read returns the status of the answer, or 0 if there is none.
func (f *followers) read(ctx context.Context, node int, path string, answer *outputAnswer) int {
	token, nodes := f.cluster.API()
	_, address, _ := strings.Cut(nodes[node%len(nodes)], "=")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address+"/v1/queues/"+path, nil)
	if err != nil {
		return 0
	}
	req.Header.Set("Authorization", "Bearer "+token)
	res, err := f.http.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	if json.NewDecoder(res.Body).Decode(answer) != nil {
		return 0
	}
	return res.StatusCode
}

// finish waits for the followers, reads the outputs again, and writes what all readers received into the history.
func (f *followers) finish(ctx context.Context) error {
	if f == nil {
		return nil
	}
	close(f.looking)
	defer time.AfterFunc(followerPatience, f.stop).Stop()
	f.running.Wait()
	f.readAgain(ctx)
	file, err := history.Append(filepath.Join(f.Dir, evidence.FollowedFile))
	if err != nil {
		return err
	}
	defer file.Close()
	for _, got := range f.seen {
		if err := file.Write(got); err != nil {
			return err
		}
	}
	return nil
}

func (f *followers) close() {
	if f != nil {
		f.stop()
		f.running.Wait()
		f.http.CloseIdleConnections()
	}
}
