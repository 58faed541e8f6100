package queuetest

import (
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// A test says which job it expects by passing conditions to RequireEnqueued, such as Queue("mail") and
// DueIn(time.Hour). Each condition can also say how a job differs from it, so that a failed test shows why the
// existing jobs did not match.

// Match is a condition on a job, for RequireEnqueued and RequireNotEnqueued. Functions such as Input, Queue
// and DueIn create one. If you pass several conditions, a job must satisfy all of them.
type Match struct {
	want  string             // description for messages, such as "queue mail"
	miss  func(job) []string // returns the differences; none if the job matches
	state queue.State        // the state to search; "" for the default states
	times int                // the required number of jobs; 0: at least one
}

// job is a record with the time at which it was read.
type job struct {
	queue.Record
	now time.Time
}

// dueIn returns the time until the job is due, or 0 if it is due now.
func (j job) dueIn() time.Duration {
	if j.State != queue.Delayed {
		return 0
	}
	return max(j.DueAt.Sub(j.now.Truncate(time.Millisecond)), 0)
}

// Input matches jobs with this input. Inputs are compared as JSON, or byte for byte if v is a
// []byte.
func Input(v any) Match {
	wanted, err := queue.Define[any]("input").Request(v)
	if raw, ok := v.([]byte); ok {
		wanted.Payload = raw
	}
	if err != nil {
		return Match{want: fmt.Sprintf("input %v, which cannot be encoded: %v", v, err), miss: func(job) []string { return []string{"no job has it"} }}
	}
	return Match{want: "input " + show(wanted.Payload), miss: func(j job) []string { return diff(wanted.Payload, j.Payload) }}
}

// InputThat matches jobs for whose input the function holds returns true. The text what describes the
// condition in failure messages, such as "has a subject". A job whose payload cannot be decoded as In does not
// match.
func InputThat[In any](what string, holds func(In) bool) Match {
	return Match{want: "an input that " + what, miss: func(j job) []string {
		in, err := queue.Define[In]("input").Decode(j.Payload)
		switch {
		case err != nil:
			return []string{fmt.Sprintf("input: it is no %T: %v", in, err)}
		case !holds(in):
			return []string{"input: not one that " + what}
		}
		return nil
	}}
}

// Queue matches jobs in the named queue.
func Queue(name string) Match {
	return field("queue", name, func(j job) string { return j.Queue })
}

// ID matches the job with this id.
func ID(id string) Match {
	return field("id", id, func(j job) string { return j.ID })
}

// Unique matches jobs that were enqueued with this unique key.
func Unique(key string) Match {
	return field("unique key", key, func(j job) string { return j.Unique })
}

// Group matches jobs that were enqueued with this JobOptions.Group. Group("") matches jobs without a group.
func Group(name string) Match {
	return field("group", name, func(j job) string { return j.Group })
}

// Order matches jobs that were enqueued with this JobOptions.Order.
func Order(o queue.Order) Match {
	return field("order", o, func(j job) queue.Order { return j.Order })
}

// Meta matches jobs whose metadata contains key with this value.
func Meta(key, value string) Match {
	return field("meta "+key, value, func(j job) string { return j.Meta.Get(key) })
}

// Priority matches jobs with this priority.
func Priority(p int) Match {
	return field("priority", p, func(j job) int { return j.Priority })
}

// State matches jobs in this state. Without it, only waiting, delayed and active jobs are searched. So use
// State to find a finished job that is still stored: a dead job, or a job with a retention.
func State(s queue.State) Match {
	m := field("state", s, func(j job) queue.State { return j.State })
	m.state = s
	return m
}

// DueIn matches jobs that become due exactly d from now by the Space's clock, to the millisecond. DueIn(0)
// matches jobs that are not delayed.
func DueIn(d time.Duration) Match {
	return field("due in", max(d, 0).Round(time.Millisecond), job.dueIn)
}

// DueBetween matches jobs that are due between least and most from now. Use it for retries,
// whose delay has up to 10 % of jitter added.
func DueBetween(least, most time.Duration) Match {
	return Match{want: fmt.Sprintf("due in %v to %v", least, most), miss: func(j job) []string {
		if d := j.dueIn(); d < least || d > most {
			return []string{fmt.Sprintf("due in: %v, want %v to %v", d, least, most)}
		}
		return nil
	}}
}

// Times makes RequireEnqueued fail unless exactly n jobs satisfy the other conditions. By default, one or more
// jobs may match. Times(0) has no effect: use RequireNotEnqueued to require that no job matches.
func Times(n int) Match { return Match{times: n} }

// field returns a Match that requires one property of a job to equal want. what names the property in messages.
func field[T comparable](what string, want T, of func(job) T) Match {
	return Match{want: fmt.Sprintf("%s %v", what, want), miss: func(j job) []string {
		if have := of(j); have != want {
			return []string{fmt.Sprintf("%s: %v, want %v", what, have, want)}
		}
		return nil
	}}
}

// misses lists the ways in which a job fails the matches.
func misses(j job, all []Match) (differences []string) {
	for _, m := range all {
		if m.miss != nil {
			differences = append(differences, m.miss(j)...)
		}
	}
	return differences
}

// describe lists the matches for a failure message, in parentheses.
func describe(all []Match) string {
	var words []string
	for _, m := range all {
		if m.want != "" {
			words = append(words, m.want)
		}
	}
	if len(words) == 0 {
		return ""
	}
	return " (" + strings.Join(words, ", ") + ")"
}
