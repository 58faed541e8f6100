package admin

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Operators narrow a list or a bulk action with filters such as "kind mail.send, since 90m". The same filters exist
// as flags, as parameters of the HTTP API and in the dashboard's form. The table Fields defines each filter once,
// so that all three accept the same values and describe them with the same words.

// Selection is a filter for jobs, in the text form that an operator writes. The struct tags document it in the HTTP
// API. Each field has a row in Fields, except Payload and Meta, which search.go handles.
type Selection struct {
	Kind   string `json:"kind,omitempty" doc:"Only these kinds, between commas."`
	Group  string `json:"group,omitempty" doc:"Only the jobs of this group; - selects those without one."`
	Reason string `json:"reason,omitempty" doc:"Only jobs whose last error has one of these reasons, between commas."`
	Error  string `json:"error,omitempty" doc:"Only jobs whose last error contains this text, ignoring case."`
	Cause  string `json:"cause,omitempty" doc:"Only the jobs of one group of /v1/dead/groups."`
	Failed string `json:"failed,omitempty" doc:"yes: only jobs with an error, such as delayed jobs that wait for a retry, but not those that you have postponed. no: only the others."`
	Since  string `json:"since,omitempty" doc:"Only jobs that ended, are due or were enqueued from this time on; 90m means 90 minutes ago."`
	Until  string `json:"until,omitempty" doc:"Only jobs before this time; see since."`

	Payload string   `json:"payload,omitempty" doc:"Only jobs whose payload contains this text, also if JSON has escaped it. Needs the role payload."`
	Meta    []string `json:"meta,omitempty" doc:"Only jobs with all these pairs of metadata, each as KEY=VALUE. Unlike in an enqueue, this is a list. Needs the role payload."`
}

// Field describes a field of Selection.
type Field struct {
	Name      string
	Arg, Help string // for the help of its flag
	List      bool   // it takes several values, separated by commas
	In        func(*Selection) *string
	Check     func(value string) error // the error has the form "must be ..."
}

// Fields describes the fields of Selection, in the order of the struct.
var Fields = []Field{{
	Name: "kind", Arg: "KINDS", Help: "only these kinds; repeatable", List: true,
	In:    func(s *Selection) *string { return &s.Kind },
	Check: func(v string) error { return input.Rule(jobdata.CheckName("kind", v)) },
}, {
	Name: "group", Arg: "KEY", Help: "only this group; - is the jobs without a group",
	In:    func(s *Selection) *string { return &s.Group },
	Check: func(v string) error { return input.Rule(jobdata.CheckGroup(v)) },
}, {
	Name: "reason", Arg: "REASONS", Help: "only jobs whose last error has one of these reasons: " + strings.Join(queue.Reasons, ", "), List: true,
	In: func(s *Selection) *string { return &s.Reason },
	Check: func(v string) error {
		return rule(slices.Contains(queue.Reasons, v), "must be one of "+strings.Join(queue.Reasons, ", "))
	},
}, {
	Name: "error", Arg: "TEXT", Help: "only jobs whose last error contains TEXT, ignoring case",
	In:    func(s *Selection) *string { return &s.Error },
	Check: func(v string) error { return rule(v != "", "must be a part of the error") },
}, {
	Name: "cause", Arg: "CODE", Help: `only jobs with this cause: a code that "kelpie dead summary" lists`,
	In: func(s *Selection) *string { return &s.Cause },
	Check: func(v string) error {
		return rule(errorcause.CheckCode(strings.ToLower(v)) == nil, `must be a code of 8 letters and digits from "kelpie dead summary"`)
	},
}, {
	Name: "failed", Arg: "yes|no", Help: "yes: only jobs with an error, such as retries, but not those that you have postponed; no: only the others",
	In:    func(s *Selection) *string { return &s.Failed },
	Check: func(v string) error { return rule(v == "yes" || v == "no", "must be yes or no") },
}, {
	Name: "since", Arg: "TIME", Help: "only jobs from this TIME on, such as 2027-01-31T08:30:00Z or 90m (ago). " +
		"The time of a job is its end if it has ended, its due time if it is delayed, else its enqueue time",
	In: func(s *Selection) *string { return &s.Since }, Check: checkTime,
}, {
	Name: "until", Arg: "TIME", Help: "only jobs before this TIME; see --since",
	In: func(s *Selection) *string { return &s.Until }, Check: checkTime,
}}

func rule(holds bool, text string) error {
	if holds {
		return nil
	}
	return errors.New(text)
}

func checkTime(text string) error {
	_, err := input.Time(text)
	return rule(err == nil || IsAge(text), "must be a time such as 2027-01-31T08:30:00Z (RFC 3339), or how long ago, such as 90m")
}

// IsAge reports whether the text of Since or Until counts back from now.
func IsAge(text string) bool {
	_, err := input.Duration(text)
	return err == nil
}

// Select builds a selection by calling text with the name of each of Fields.
func Select(text func(name string) string) (s Selection) {
	for _, f := range Fields {
		*f.In(&s) = text(f.Name)
	}
	return s
}

// Values returns the values of this field in s: none, one, or several if the field is a list.
func (f Field) Values(s Selection) []string {
	if text := *f.In(&s); text != "" && !f.List {
		return []string{text}
	}
	return split(*f.In(&s))
}

func split(list string) []string {
	if list == "" {
		return nil
	}
	return view.Map(strings.Split(list, ","), strings.TrimSpace)
}

// Fault is a value that breaks the rule of its field.
type Fault struct {
	Field, Value string
	Rule         error
}

// Faults checks all values of the selection, and returns the invalid ones.
func (s Selection) Faults() (all []Fault) {
	for _, f := range Fields {
		for _, value := range f.Values(s) {
			if err := f.Check(value); err != nil {
				all = append(all, Fault{f.Name, value, err})
			}
		}
	}
	return append(all, s.searchFaults()...)
}

// Resolve converts the selection to a filter, in which an age such as 90m counts back from the time of Redis. It
// reads the clocks of Redis only if the selection contains an age.
func (s Selection) Resolve(ctx context.Context, space *store.Store) (queue.Filter, error) {
	if !IsAge(s.Since) && !IsAge(s.Until) {
		return s.Filter(time.Time{}, nil), nil
	}
	now, ahead, err := space.Clocks(ctx)
	return s.Filter(now, ahead), err
}

// Filter converts a valid selection to a queue.Filter. An age such as 90m counts back from now.
func (s Selection) Filter(now time.Time, ahead store.Ahead) queue.Filter {
	when := func(text string) time.Time {
		if ago, err := input.Duration(text); err == nil {
			return now.Add(-ago)
		}
		at, _ := input.Time(text) // zero for ""
		return at
	}
	return queue.Filter{
		Kinds: split(s.Kind), Group: s.Group, Reasons: split(s.Reason), Error: s.Error, Cause: strings.ToLower(s.Cause),
		Since: when(s.Since), Until: when(s.Until), Shift: ahead.Shift(IsAge(s.Since), IsAge(s.Until)),
		HasFailed: map[string]*bool{"yes": new(true), "no": new(false)}[s.Failed], Payload: s.Payload, Meta: s.meta(),
	}
}

// Words describes a selection, such as `kind a or b, error "full", since 90m ago`. It leaves
// out the texts of a search, so it suits the audit log.
func (s Selection) Words() string { return s.words(s.SearchWords(false)) }

// FullWords is Words with the texts of a search, for the operator who has given them.
func (s Selection) FullWords() string { return s.words(s.SearchWords(true)) }

func (s Selection) words(search []string) string {
	if s.Cause = strings.ToLower(s.Cause); s.Error != "" {
		s.Error = strconv.Quote(s.Error)
	}
	for _, text := range []*string{&s.Since, &s.Until} {
		if IsAge(*text) {
			*text += " ago"
		}
	}
	var parts []string
	for _, f := range Fields {
		if values := f.Values(s); values != nil {
			parts = append(parts, f.Name+" "+strings.Join(values, " or "))
		}
	}
	return strings.Join(append(parts, search...), ", ")
}
