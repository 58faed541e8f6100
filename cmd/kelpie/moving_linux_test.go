package main

import (
	"context"
	"fmt"
	"html"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// keepFailing enqueues n jobs, and fails each attempt until stop is called. No job is active after that.
func (s *mailQueue) keepFailing(n int) (stop func()) {
	job := queue.Request{Kind: "mail", Payload: []byte("4711"), JobOptions: queue.JobOptions{Queue: "mail", MaxAttempts: 1000}}
	for _, r := range s.c.EnqueueMany(s.t.Context(), slices.Repeat([]queue.Request{job}, n)) {
		testkit.Check(s.t, r.Err)
	}
	var worker sync.WaitGroup
	var stopped atomic.Bool
	var failures atomic.Int64
	worker.Go(func() {
		for next := (jobrun.Fetch{Want: 50}); next.Want+len(next.Settle) > 0; {
			claims := testkit.Must(s.session.Fetch(context.Background(), "mail", next)).Claims
			next.Settle = nil
			for _, claim := range claims {
				backoff := time.Duration(1+failures.Add(1)%100) * time.Millisecond
				next.Settle = append(next.Settle, claim.Settle("n1", queue.RetryIn(backoff, io.EOF)))
			}
			if stopped.Load() {
				next.Want = 0
			}
		}
	})
	stop = func() {
		stopped.Store(true)
		worker.Wait()
	}
	s.t.Cleanup(stop)
	testkit.Eventually(s.t, "jobs fail for the second time", func() bool { return failures.Load() > int64(n) })
	return stop
}

// unfinished returns the sorted ids of the jobs that have not ended. They must be at rest.
func (s *mailQueue) unfinished() (ids []string) {
	for _, state := range bulkstore.UnfinishedStates {
		for r, err := range s.c.Jobs(s.t.Context(), "mail", state) {
			testkit.Check(s.t, err)
			ids = append(ids, r.ID)
		}
	}
	return slices.Sorted(slices.Values(ids))
}

// cancelWays count n unfinished jobs of kind mail, and return the function that cancels them.
var cancelWays = map[string]func(s *mailQueue, n int) (confirm func()){
	"command line": func(s *mailQueue, _ int) func() {
		answer := s.inTerminal("Cancel ", "jobs", "cancel", "--kind", "mail")
		return func() {
			if said := answer(); strings.Contains(said, "left out") {
				s.t.Errorf("the terminal shows %q", said)
			}
		}
	},
	"API": func(s *mailQueue, n int) func() {
		post, path := s.serve(), "/v1/queues/mail/unfinished/cancel"
		counted := regexp.MustCompile(`"counted":"[^"]+"`).FindString(post(path, "application/json", `{"kind":"mail"}`, fmt.Sprintf(`"jobs":%d,`, n)))
		return func() {
			post(path, "application/json", fmt.Sprintf(`{"kind":"mail","expect":%d,%s}`, n, counted), fmt.Sprintf(`"done":%d,"failed":0,"complete":true`, n))
		}
	},
	"dashboard": func(s *mailQueue, n int) func() {
		post, path := s.serve(), "/jobs/cancel?kind=mail"
		answer := answerTo(post(path, formType, "all=yes", fmt.Sprintf(`name="expect" value="%d"`, n)))
		return func() { post(path, formType, answer, `^303 `) }
	},
}

const formType = "application/x-www-form-urlencoded"

// answerTo returns the form that confirms a question of the dashboard.
func answerTo(question string) string {
	answer := url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(question, -1) {
		answer.Set(field[1], html.UnescapeString(field[2]))
	}
	return answer.Encode()
}

// Above 5,000 jobs the count takes several steps, and a form cannot name the jobs.
func TestACancelLeavesNoneOfTheJobsThatKeepRetrying(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	for way, ask := range cancelWays {
		for _, n := range []int{2000, 6000} {
			t.Run(fmt.Sprint(way, "/", n), func(t *testing.T) {
				if n > 2000 {
					testkit.Slow(t)
				}
				s := newMailQueue(t, server)
				stop := s.keepFailing(n)
				confirm := ask(s, n)
				late := s.add(queue.Delayed, 10, 9)
				job := queue.Request{Kind: "mail", JobOptions: queue.JobOptions{Queue: "mail", MaxAttempts: 1000}}
				for _, r := range s.c.EnqueueMany(t.Context(), slices.Repeat([]queue.Request{job}, 50)) {
					late = append(late, r.ID)
				}
				confirm()
				stop()
				slices.Sort(late)
				if left := s.unfinished(); !slices.Equal(left, late) || s.audited() != n {
					t.Errorf("%d jobs are left, want the %d late ones; the audit log has %d", len(left), len(late), s.audited())
				}
			})
		}
	}
}

func TestCommandsWithoutAQuestionFindJobsThatKeepRetrying(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	for command, left := range map[string]int{"cancel --yes --ids": 0, "remove --force --yes --ids": 0, "list --limit 9999": 2000} {
		s := newMailQueue(t, server)
		stop := s.keepFailing(2000)
		out := testkit.Must(s.kelpie(strings.Fields("jobs " + command + " --payload 4711 --json")...).Output())
		stop()
		if printed := strings.Count(string(out), `"id":`); printed != 2000 || len(s.unfinished()) != left {
			t.Errorf("%s: printed %d jobs, and left %d", command, printed, len(s.unfinished()))
		}
	}
}

// One counted job has started, which a removal must leave. One has become delayed.
func TestARemovalNamesTheJobThatItHadToLeave(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	for way, ask := range map[string]func(s *mailQueue) (confirm func() string){
		"command line": func(s *mailQueue) func() string { return s.inTerminal("Remove 3 waiting", "jobs", "remove", "--all") },
		"API": func(s *mailQueue) func() string {
			post, path := s.serve(), "/v1/queues/mail/unfinished/remove"
			counted := regexp.MustCompile(`"counted":"[^"]+"`).FindString(post(path, "application/json", `{}`, `"jobs":3,`))
			return func() string {
				return post(path, "application/json", `{"expect":3,`+counted+`}`, `"done":2,"failed":0,"left":1,`)
			}
		},
		"dashboard": func(s *mailQueue) func() string {
			post := s.serve()
			answer := answerTo(post("/jobs/remove", formType, "all=yes", "3 waiting jobs"))
			return func() string { return post("/jobs/remove", formType, answer, `Left\+out\+1\+job`) }
		},
	} {
		s := newMailQueue(t, server)
		ids := s.add(queue.Waiting, 3, 5)
		confirm := ask(s)
		testkit.Must(s.session.Fetch(t.Context(), "mail", jobrun.Fetch{Want: 1}))
		testkit.Must(s.c.Reschedule(t.Context(), "mail", ids[1], time.Hour, time.Time{}))
		if said := confirm(); strings.Count(said, ids[0]) != 1 || !slices.Equal(s.unfinished(), ids[:1]) {
			t.Errorf("%s: of %v it left %v, and said %q", way, ids, s.unfinished(), said)
		}
	}
}
