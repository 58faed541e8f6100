package queue

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// These tests draw random options, and compare the header that results with the header from the frozen code in
// headerfrozen_test.go.

const drawnTraceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

// headerDice draws the inputs of one test.
type headerDice struct {
	*rand.Rand
	t *testing.T
}

// drawHeaders calls check 3,000 times, always with the same sequence of random numbers.
func drawHeaders(t *testing.T, check func(d headerDice)) {
	t.Parallel()
	d := headerDice{rand.New(rand.NewPCG(1, 10)), t}
	for range 3000 {
		check(d)
	}
}

func (d headerDice) same(what string, got, want any) {
	d.t.Helper()
	if got != want {
		d.t.Fatalf("%s:\n got %#v\nwant %#v", what, got, want)
	}
}

// zeroOr returns the zero value in half of the calls, and otherwise one of the values.
func zeroOr[T any](d headerDice, values ...T) (zero T) {
	if d.IntN(2) == 0 {
		return zero
	}
	return values[d.IntN(len(values))]
}

func (d headerDice) duration() time.Duration {
	return zeroOr(d, DefaultTimeout, time.Hour, 24*time.Hour, 24*time.Hour-1, time.Second+time.Duration(d.Int64N(int64(time.Hour))))
}

// request returns a valid request with the options that a job, a schedule and a step can all have.
func (d headerDice) request() Request {
	r := Request{Kind: "k" + zeroOr(d, "mail.send", "x5"), typeMark: zeroOr[jsonshape.Mark](d, "abc123")}
	r.Priority, r.MaxAttempts = zeroOr(d, Priority(d.IntN(10))), zeroOr(d, 1, 3, 25)
	r.Timeout, r.Expires = d.duration(), d.duration()
	r.Backoff = Backoff{Growth: zeroOr(d, Quadratic, Exponential), Base: zeroOr(d, time.Second, 1500*time.Microsecond), Max: zeroOr(d, time.Hour)}
	r.Meta = zeroOr(d, Meta{}.With("tenant", "a b"), Meta{}.With("x", " E5\n"))
	r.Group = zeroOr(d, "acme", "q", "host:a.example")
	if r.Group != "" {
		r.Order = zeroOr(d, OrderStrict, OrderSkipDead)
	}
	return r
}

// job returns a prepared request with any options.
func (d headerDice) job() Request {
	r := d.request()
	r.Retention, r.Await, r.exempt = d.duration(), zeroOr(d, true), zeroOr(d, true)
	r.At = zeroOr(d, time.UnixMilli(0), time.Unix(2e9, d.Int64N(1e9)))
	if r.At.IsZero() {
		r.Delay = zeroOr(d, -time.Second, 1, d.duration())
	}
	r.Unique = zeroOr(d, "key")
	if r.Unique == "" {
		r.ID = zeroOr(d, "id")
	} else {
		r.UniqueFor, r.UniqueWhile = d.duration(), zeroOr(d, Waiting)
		r.OnDuplicate = zeroOr(d, DuplicateRefuse, DuplicateReplace, DuplicateUpdate)
	}
	r.keyed = zeroOr(d, &jobdata.Keyed{ID: "k-1", Digest: "digest"}, &jobdata.Keyed{ID: "k-2"})
	r.copied = jobdata.Copied{Options: zeroOr(d, " t5 Znew"), KeyPolicy: zeroOr(d, "w500")}
	r.span = zeroOr(d, trace.SpanFromContext(tracing.WithParent(d.t.Context(), drawnTraceparent)))
	d.same("the error of the request", r.prepare(0), nil)
	return r
}

func TestAJobHasTheOldBytes(t *testing.T) {
	drawHeaders(t, func(d headerDice) {
		r := d.job()
		terms := r.terms()
		d.same("terms", terms.Encode(), oldTerms(&r))
		d.same("the end of the header", string(jobdata.AppendUniqueEnd(nil, r.Kind, r.ID)), " u"+string(jobdata.AppendUniqueKey(nil, r.Kind, r.ID))+"\n")
	})
}

func TestAScheduleHasTheOldBytes(t *testing.T) {
	drawHeaders(t, func(d headerDice) {
		s := Schedule{Name: "s", Cron: "@daily", Job: d.request(), Expect: zeroOr(d, ExpectAuto, ExpectOff, d.duration())}
		s.Job.Retention, s.Job.Await = d.duration(), zeroOr(d, true)
		want, err := oldScheduleHeader(s)
		d.same("the error of the old code", err, nil)
		stored, err := s.definition()
		d.same("the error", err, nil)
		d.same("the header", stored.Header, want)
		d.same("HasExpect", stored.HasExpect(), s.Expect != 0)

		header := stored.Header + zeroOr(d, " Znew") // an option of a later release
		overlap := []string{"allow", "skip", "replace"}[d.IntN(3)]
		d.same("a tick", jobdata.TickHeader(header, "s", overlap), oldTickHeader(header, "s", overlap))
		d.same("a run with a key", jobdata.KeyedScheduleHeader(header, jobdata.Keyed{Digest: "d"}), strings.Replace(header, "\n", "\n c kd", 1))
		d.same("as 1.9", jobdata.AsRelease19Writes(header), oldAsRelease19Writes(header))
	})
}

func TestAStepHasTheOldBytes(t *testing.T) {
	drawHeaders(t, func(d headerDice) {
		r := d.request()
		r.At, r.chosen = zeroOr(d, time.Unix(2e9, 0)), true
		d.same("the error of the request", r.validate(0), nil)
		terms, later := r.terms(), zeroOr(d, " Znew")
		step, want := jobdata.StepTerms(terms.Encode()+later), oldTerms(&r)+later
		if zeroOr(d, true) {
			step, want = step.WithTraceparent(drawnTraceparent), want+" p"+drawnTraceparent
		}
		if zeroOr(d, true) {
			step, want = step.AsInput(), want+" i"
		}
		mark := jobdata.FlowMark{Flow: "a/b", Step: "s", Round: zeroOr(d, d.Int64()), Inputs: zeroOr(d, true), AddsTo: zeroOr(d, []string{"x", "y"})}
		d.same("terms", step.Encode(mark), "!"+want+oldFlowOptions(mark))
		d.same("Group", step.Group(), oldStepOption(want, "g"))
		d.same("IsOrdered", step.IsOrdered(), oldStepOption(want, "q") != "")
		d.same("ExpiresMS", step.ExpiresMS(), jobdata.ParseInt(oldStepOption(want, "x")))
		d.same("IsDueAt", step.IsDueAt(), !r.At.IsZero())
	})
}

func TestACopyHasTheOldBytes(t *testing.T) {
	drawHeaders(t, func(d headerDice) {
		r := d.job()
		header := strings.Replace(strings.SplitN(oldTerms(&r), " ", 4)[3], "\n", " 1700000000000", 1)
		header += zeroOr(d, " l0", " l3600000", fmt.Sprint(" l", jobdata.Millis(r.Retention)), " r7200000 l5")
		// Scripts add these options during the life of a job.
		for option := range strings.FieldsSeq("d5 a6 n7 y8 jas hq1,q2 i f0/s///id ukey s v wq z Znew") {
			header += zeroOr(d, " "+option)
		}
		if d.IntN(20) == 0 {
			header = header[:d.IntN(len(header))] // damaged
		}
		d.same("a copy of "+header, jobdata.CopyOf(header), oldCopyOf(header))
		d.same("a move", jobdata.WithOwnRetention(header+"\n l0\n"), oldWithOwnRetention(header+"\n l0\n"))
	})
}
