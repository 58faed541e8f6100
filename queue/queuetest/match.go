package queuetest

import (
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// Match narrows what RequireEnqueued looks for. A job must fit all that are
// given.
type Match struct {
	want  string             // as a message shows it: "queue mail"
	miss  func(job) []string // how a job differs; empty: it fits
	state queue.State        // to be looked at besides; "" for none
	times int                // how many jobs must fit; 0: one at least
}

// job is one as the Space has it.
type job struct {
	queue.Record
	now time.Time
}

// dueIn is how long it is until the job runs, 0 where it may run now.
func (j job) dueIn() time.Duration {
	if j.State != queue.Delayed {
		return 0
	}
	return max(j.DueAt.Sub(j.now.Truncate(time.Millisecond)), 0)
}

// Input wants this input, compared as it travels: as JSON, or byte for byte
// where it is a []byte.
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

// InputThat wants an input for which holds is true; what says so in words, such
// as "has a subject". A payload that is no In does not fit.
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

// Queue wants the job to be in this queue.
func Queue(name string) Match {
	return field("queue", name, func(j job) string { return j.Queue })
}

// ID wants the job to have this id.
func ID(id string) Match {
	return field("id", id, func(j job) string { return j.ID })
}

// Priority wants the job to have this priority.
func Priority(p int) Match {
	return field("priority", p, func(j job) int { return j.Priority })
}

// State wants the job to be in this state. It also finds jobs that have ended,
// as far as they are kept: dead ones, and those with a retention.
func State(s queue.State) Match {
	m := field("state", s, func(j job) queue.State { return j.State })
	m.state = s
	return m
}

// DueIn wants the job to be due in d from now, to the millisecond. A job that
// may run now is due in 0.
func DueIn(d time.Duration) Match {
	return field("due in", max(d, 0).Round(time.Millisecond), job.dueIn)
}

// DueBetween wants the job to be due in least to most from now, as retries are:
// their wait is up to 10 % longer than said.
func DueBetween(least, most time.Duration) Match {
	return Match{want: fmt.Sprintf("due in %v to %v", least, most), miss: func(j job) []string {
		if d := j.dueIn(); d < least || d > most {
			return []string{fmt.Sprintf("due in: %v, want %v to %v", d, least, most)}
		}
		return nil
	}}
}

// Times wants exactly n jobs that fit the rest.
func Times(n int) Match { return Match{times: n} }

func field[T comparable](what string, want T, of func(job) T) Match {
	return Match{want: fmt.Sprintf("%s %v", what, want), miss: func(j job) []string {
		if have := of(j); have != want {
			return []string{fmt.Sprintf("%s: %v, want %v", what, have, want)}
		}
		return nil
	}}
}

// misses says how a job differs from what is wanted.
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
