package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// filter holds the flags that select jobs.
type filter struct {
	kinds, reasons []string
	text, cause    string
	group          string
	since, until   timeFlagValue
	limit          *int
}

func (f *filter) flags(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.VarP(cli.ListFlag(&f.kinds, "KINDS", "", cli.ParseName("kind")), "kind", "k", "only these kinds; repeatable")
	fs.Var(cli.ValueFlag(&f.group, "KEY", "", input.Group), "group", "only this group; - is the jobs without a group")
	fs.Var(cli.ListFlag(&f.reasons, "REASONS", "", parseReason), "reason",
		"only jobs whose last error has one of these reasons: "+strings.Join(queue.Reasons, ", "))
	fs.Var(cli.ValueFlag(&f.text, "TEXT", "", cli.ParseText("a part of the error")), "error",
		"only jobs whose last error contains TEXT, ignoring case")
	fs.Var(cli.ValueFlag(&f.cause, "CODE", "", func(s string) (string, error) {
		s = strings.ToLower(s)
		return s, cli.Rule(queue.CheckCause(s))
	}), "cause", "only jobs with this cause: a code that \"kelpie dead summary\" lists")
	fs.Var(timeFilterFlag(&f.since), "since", "only jobs from this TIME on, such as 2027-01-31T08:30:00Z or 90m (ago). "+
		"The time of a job is its end if it has ended, its due time if it is delayed, else its enqueue time")
	fs.Var(timeFilterFlag(&f.until), "until", "only jobs before this TIME; see --since")
	fs.Var(cli.IntFlag(&f.limit, checkLimit), "limit", "at most N jobs (default: no limit)")
}

func checkLimit(n int64) error {
	if n < 1 {
		return errors.New("must be a whole number, 1 or more")
	}
	return nil
}

func parseReason(s string) (string, error) {
	if !slices.Contains(queue.Reasons, s) {
		return "", fmt.Errorf("must be one of %s", strings.Join(queue.Reasons, ", "))
	}
	return s, nil
}

// timeFlagValue is a time, or an age by the clock of Redis.
type timeFlagValue struct {
	at   time.Time
	ago  time.Duration
	text string // "" if there is none
}

func timeFilterFlag(v *timeFlagValue) *cli.Value[timeFlagValue] {
	return cli.ValueFlag(v, "TIME", "", func(s string) (timeFlagValue, error) {
		if ago, err := cli.ParseDuration(s); err == nil {
			return timeFlagValue{ago: ago, text: s}, nil
		}
		at, err := cli.ParseTime(s)
		if err != nil {
			return timeFlagValue{}, errors.New("must be a time such as 2027-01-31T08:30:00Z (RFC 3339), or how long ago, such as 90m")
		}
		return timeFlagValue{at: at, text: s}, nil
	})
}

func (i timeFlagValue) relative() bool { return i.text != "" && i.at.IsZero() }

func (i timeFlagValue) by(now time.Time) time.Time {
	if i.relative() {
		return now.Add(-i.ago)
	}
	return i.at
}

// given reports whether the command line has a filter.
func (*filter) given(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"kind", "group", "reason", "error", "cause", "since", "until"}, cmd.Flags().Changed)
}

// check refuses times in the wrong order, if they can be compared without a clock.
func (f *filter) check(*cobra.Command, []string) error {
	if f.since.relative() != f.until.relative() {
		return nil
	}
	return f.order(time.Time{})
}

func (f *filter) order(now time.Time) error {
	if f.since.text == "" || f.until.text == "" || f.since.by(now).Before(f.until.by(now)) {
		return nil
	}
	return cli.Usagef("--since %s: must be before --until %s", f.since.text, f.until.text)
}

// resolve returns the filter of package queue. Ages count back from the time of Redis.
func (f *filter) resolve(ctx context.Context, s *connect.Connection) (queue.Filter, error) {
	var now time.Time
	var ahead store.Ahead
	if f.since.relative() || f.until.relative() {
		var err error
		if now, ahead, err = store.New(s.RDB, s.Prefix).Clocks(ctx); err != nil {
			return queue.Filter{}, s.Explain(err)
		}
	}
	if err := f.order(now); err != nil {
		return queue.Filter{}, err
	}
	q := queue.Filter{Kinds: f.kinds, Group: f.group, Reasons: f.reasons, Error: f.text, Cause: f.cause, Since: f.since.by(now), Until: f.until.by(now)}
	q.Shift = ahead.Shift(f.since.relative(), f.until.relative())
	if f.limit != nil {
		q.Limit = *f.limit
	}
	return q, nil
}

// words describes the filter for a question, "" if it is empty.
func (f *filter) words() string {
	var parts []string
	add := func(name, value string) {
		if value != "" {
			parts = append(parts, name+" "+value)
		}
	}
	add("kind", strings.Join(f.kinds, " or "))
	add("group", f.group)
	add("reason", strings.Join(f.reasons, " or "))
	if f.text != "" {
		add("error", strconv.Quote(f.text))
	}
	add("cause", f.cause)
	add("since", f.since.words())
	add("until", f.until.words())
	return strings.Join(parts, ", ")
}

func (i timeFlagValue) words() string {
	if i.relative() {
		return i.text + " ago"
	}
	return i.text
}
