package queuetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

// A test of a producer checks that its code has enqueued the right job, or no job. The two assertions for that are
// short. Most of this file builds their failure messages, which list the jobs that do exist and how each differs
// from what the test expected. If there is no such job, the message also names paused queues, limits and rates that
// may explain it.

// Enqueued is a job that RequireEnqueued has found: its stored record, and its decoded input.
type Enqueued[In any] struct {
	queue.Record

	// In is the job's input, decoded from the payload.
	In In
}

// RequireEnqueued returns the first job of this kind that satisfies all matches. It searches
// the waiting, delayed and active jobs of all queues. If there is no such job, it fails the
// test and shows how the existing jobs differ.
func RequireEnqueued[In any](t testing.TB, s *Space, kind queue.Kind[In], match ...Match) Enqueued[In] {
	t.Helper()
	all, err := s.list(t.Context(), kind.Name(), match)
	if err != nil {
		t.Fatalf("queuetest: %v", err)
	}
	fit := fitting(all, match)
	if want := times(match); want > 0 && len(fit) != want {
		t.Fatalf("%d jobs of kind %s fit, want %d%s; %s", len(fit), kind.Name(), want, describe(match), s.differences(t, kind.Name(), all, match))
	}
	if len(fit) == 0 {
		t.Fatalf("no job of kind %s fits%s; %s", kind.Name(), describe(match), s.differences(t, kind.Name(), all, match))
	}
	in, err := kind.Decode(fit[0].Payload)
	if err != nil {
		t.Fatalf("job %s of kind %s: its payload %s is no %T: %v", fit[0].ID, kind.Name(), show(fit[0].Payload), in, err)
	}
	return Enqueued[In]{fit[0].Record, in}
}

// RequireNotEnqueued fails the test if a job of this kind satisfies all matches. It searches
// the same jobs as RequireEnqueued.
func RequireNotEnqueued[In any](t testing.TB, s *Space, kind queue.Kind[In], match ...Match) {
	t.Helper()
	all, err := s.list(t.Context(), kind.Name(), match)
	if err != nil {
		t.Fatalf("queuetest: %v", err)
	}
	if fit := fitting(all, match); len(fit) > 0 {
		t.Fatalf("%d jobs of kind %s fit, want none%s:%s", len(fit), kind.Name(), describe(match), lines(fit, nil))
	}
}

func times(match []Match) (n int) {
	for _, m := range match {
		n = max(n, m.times)
	}
	return n
}

func fitting(all []job, match []Match) []job {
	return slices.DeleteFunc(slices.Clone(all), func(j job) bool { return len(misses(j, match)) > 0 })
}

// places returns the states to search.
func places(match []Match) []queue.State {
	states := []queue.State{queue.Waiting, queue.Delayed, queue.Active}
	for _, m := range match {
		if m.state != "" {
			states = []queue.State{m.state}
		}
	}
	return states
}

// list reads all jobs of a kind, payloads included.
func (s *Space) list(ctx context.Context, kind string, match []Match) (all []job, err error) {
	ctx = context.WithoutCancel(ctx)
	if _, err := s.runFlows(ctx); err != nil {
		return nil, err
	}
	queues, err := s.jobs.QueueNames(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range queues {
		for _, state := range places(match) {
			for r, err := range s.jobs.Jobs(ctx, name, state) {
				if err != nil {
					return nil, err
				}
				if r.Kind != kind {
					continue
				}
				whole, err := s.jobs.Job(ctx, name, r.ID)
				if errors.Is(err, queue.ErrNoJob) { // it ended meanwhile
					continue
				}
				if err != nil {
					return nil, err
				}
				all = append(all, job{whole, s.Now()})
			}
		}
	}
	return all, nil
}

// line formats a job for a failure message.
func (j job) line() string {
	s := fmt.Sprintf("%s %s in queue %s", j.ID, j.State, j.Queue)
	if j.Group != "" {
		s += ", group " + j.Group
	}
	if j.State == queue.Delayed {
		s += fmt.Sprintf(", due in %v", j.dueIn())
	}
	if j.Attempts > 0 {
		s += fmt.Sprintf(", %d of %d attempts spent", j.Attempts, j.MaxAttempts)
	}
	return s + ": " + show(j.Payload)
}

// differences explains why the existing jobs do not match.
func (s *Space) differences(t testing.TB, kind string, all []job, match []Match) string {
	if len(all) == 0 {
		return s.contents(t, kind)
	}
	return fmt.Sprintf("of this kind there are %d:%s", len(all), lines(all, match))
}

// lines formats jobs, each with its differences from the matches.
func lines(all []job, match []Match) string {
	var b strings.Builder
	for i, j := range all {
		if i == showJobs {
			fmt.Fprintf(&b, "\n  and %d more", len(all)-i)
			break
		}
		b.WriteString("\n  " + j.line())
		for _, d := range misses(j, match) {
			b.WriteString("\n    " + d)
		}
	}
	return b.String()
}

// contents describes all queues for a failure message. It lists the jobs of a kind in all states, counts the jobs
// of other kinds, and names what keeps jobs from starting.
func (s *Space) contents(t testing.TB, kind string) string {
	ctx := context.WithoutCancel(t.Context())
	queues, err := s.jobs.Queues(ctx)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	others, shown := 0, 0
	for _, q := range queues {
		for _, state := range queue.States {
			for r, err := range s.jobs.Jobs(ctx, q.Name, state) {
				switch {
				case err != nil:
					return err.Error()
				case r.Kind != kind:
					others++
				case shown < showJobs:
					if whole, err := s.jobs.Job(ctx, q.Name, r.ID); err == nil {
						r = whole
					}
					b.WriteString("\n  " + job{r, s.Now()}.line())
					shown++
				}
			}
		}
		if q.Paused {
			fmt.Fprintf(&b, "\n  queue %s is paused", q.Name)
		}
		if q.Limit > 0 && q.Active >= q.Limit {
			fmt.Fprintf(&b, "\n  queue %s has as many active jobs as its limit allows, %d", q.Name, q.Limit)
		}
		b.WriteString(s.throttling(ctx, q))
	}
	if shown == 0 {
		return fmt.Sprintf("there is none of this kind, and %d jobs of other kinds%s", others, b.String())
	}
	return fmt.Sprintf("there are %d jobs of other kinds, and of this one:%s", others, b.String())
}

// throttling explains, for a failure message, why jobs of a queue may be throttled. It names the queue's rate,
// and the first groups whose jobs cannot start.
func (s *Space) throttling(ctx context.Context, q queue.QueueInfo) (text string) {
	if q.Rate.Jobs > 0 {
		text = fmt.Sprintf("\n  queue %s has the rate %v", q.Name, q.Rate)
	}
	shown := 0
	for g, err := range s.jobs.Groups(q.Name).All(ctx) {
		if err == nil && g.Waiting > 0 && g.State != queue.GroupReady && shown < showJobs {
			text += fmt.Sprintf("\n  group %s of queue %s has the state %s", g.Name, q.Name, g.State)
			shown++
		}
	}
	return text
}
