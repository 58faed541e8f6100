package cli

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// SecretValue is a flag whose value must never be printed. Secret returns the value, for
// comparisons only.
type SecretValue interface{ Secret() string }

// ListValue is a flag with several values. In a file it can be a list, or a map if each
// value is NAME=VALUE.
type ListValue interface{ TakesPairs() (pairs bool) }

// Between returns a check that a number is in the inclusive range.
func Between(least, most int64) func(int64) error {
	return func(n int64) error {
		if n < least || n > most {
			return fmt.Errorf("must be %d to %d", least, most)
		}
		return nil
	}
}

// Rule strips the name and the value from a validation error of package queue, which leaves
// "must be ...".
func Rule(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	return errors.New(text[strings.LastIndex(text, ": ")+len(": "):])
}

// CommaValue is a flag whose text is split at commas.
type CommaValue interface{ SplitsAtCommas() }

// Value is a flag with a single value. Set validates it, so the same rule applies to the
// command line, the environment and the file.
type Value[T any] struct {
	v     *T
	Text  string
	word  string // for the help
	Given bool
	parse func(string) (T, error)
}

func (p *Value[T]) String() string { return p.Text }

func (p *Value[T]) Type() string { return p.word }

func (p *Value[T]) Set(s string) error {
	v, err := p.parse(s)
	if err != nil {
		return err
	}
	*p.v, p.Text, p.Given = v, s, true
	return nil
}

// ValueFlag is a flag of one value; text is its default.
func ValueFlag[T any](v *T, word, text string, parse func(string) (T, error)) *Value[T] {
	return &Value[T]{v: v, word: word, Text: text, parse: parse}
}

func DurationFlag(v *time.Duration, def string) *Value[time.Duration] {
	p := ValueFlag(v, "DURATION", def, ParseDuration)
	if def != "" {
		*v, _ = ParseDuration(def)
	}
	return p
}

func PositiveFlag(v *time.Duration, def string) *Value[time.Duration] {
	p := DurationFlag(v, def)
	p.parse = ParsePositive
	return p
}

func TimeFlag(v *time.Time) *Value[time.Time] { return ValueFlag(v, "TIME", "", ParseTime) }

func NameFlag(v *string, what, def string) *Value[string] {
	*v = def
	return ValueFlag(v, "NAME", def, ParseName(what))
}

// ParseName returns a parser for the name of a queue, a kind or a node.
func ParseName(what string) func(string) (string, error) {
	return func(s string) (string, error) { return s, Rule(queue.CheckName(what, s)) }
}

func ParseID(s string) (string, error) { return s, Rule(queue.CheckID(s)) }

// IntFlag is an optional integer flag: *v stays nil unless the flag is set.
func IntFlag(v **int, check func(int64) error) *Value[*int] {
	return &Value[*int]{v: v, word: "N", parse: func(s string) (*int, error) {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			return nil, cmp.Or(check(-1), errors.New("must be a whole number")) // check names the range
		}
		return new(int(n)), check(n)
	}}
}

// valueList is a flag that may be repeated, or hold several values between commas.
type valueList[T any] struct {
	v       *[]T
	texts   []string
	word    string
	pairs   bool // each value is NAME=VALUE, or a name
	changed bool
	parse   func(string) (T, error)
}

// ListFlag is a flag of several values; text is its default.
func ListFlag[T any](v *[]T, word, text string, parse func(string) (T, error)) *valueList[T] {
	return &valueList[T]{v: v, word: word, texts: strings.Fields(text), parse: parse}
}

// PairsFlag is a ListFlag whose values have the form NAME=VALUE.
func PairsFlag[T any](v *[]T, word, text string, parse func(string) (T, error)) *valueList[T] {
	l := ListFlag(v, word, text, parse)
	l.pairs = true
	return l
}

func (l *valueList[T]) String() string { return strings.Join(l.texts, ",") }

func (l *valueList[T]) Type() string { return l.word }

func (l *valueList[T]) TakesPairs() bool { return l.pairs }

func (*valueList[T]) SplitsAtCommas() {}

func (l *valueList[T]) Set(s string) error {
	var values []T
	texts := Map(strings.Split(s, ","), strings.TrimSpace)
	for _, text := range texts {
		v, err := l.parse(text)
		if err != nil {
			return err
		}
		values = append(values, v)
	}
	if !l.changed { // the first value replaces the default
		*l.v, l.texts, l.changed = nil, nil, true
	}
	*l.v, l.texts = append(*l.v, values...), append(l.texts, texts...)
	return nil
}

func ParseText(what string) func(string) (string, error) {
	return func(s string) (string, error) {
		if s == "" {
			return "", fmt.Errorf("must be %s, or several between commas", what)
		}
		return s, nil
	}
}

// secretList is a list whose values are not shown.
type secretList struct{ valueList[string] }

func SecretsFlag(v *[]string, word string, parse func(string) (string, error)) *secretList {
	return &secretList{*ListFlag(v, word, "", parse)}
}

func (s *secretList) Secret() string { return strings.Join(s.texts, ",") }

func (*secretList) String() string { return "" }

var errDuration = errors.New("must be a duration such as 90s, 1h30m, 2d or 250ms, not negative and at most 100 years (876000h)")

const longest = 876000 * time.Hour

// ParseDuration reads Go durations from 0 to 100 years, which can begin with days of 24
// hours.
func ParseDuration(s string) (time.Duration, error) {
	var sum time.Duration
	if days, rest, ok := strings.Cut(s, "d"); ok {
		d, err := time.ParseDuration(days + "h")
		if err != nil || strings.Trim(days, "0123456789.") != "" || d > longest/24 {
			return 0, errDuration
		}
		if sum, s = 24*d, rest; s == "" {
			s = "0"
		}
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 || d > longest-sum {
		return 0, errDuration
	}
	return sum + d, nil
}

// ParsePositive reads a duration of at least 1 ms.
func ParsePositive(s string) (time.Duration, error) {
	d, err := ParseDuration(s)
	if err == nil && d < time.Millisecond {
		return 0, errors.New("must be a duration of at least 1ms")
	}
	return d, err
}

// timeLayouts are RFC 3339 and its variants that common programs write: without seconds, or
// with shorter offsets. All accept fractions of a second.
var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07"}

var (
	withoutZone  = regexp.MustCompile(`^\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d(:\d\d([.,]\d+)?)?$`)
	dayMonthYear = regexp.MustCompile(`^\d{1,2}[./-]\d{1,2}[./-]\d{2,4}\b`)
)

// ParseTime reads a date, a time of day and a zone, from 1970 on. The T can be a blank.
func ParseTime(s string) (time.Time, error) {
	text := strings.Replace(s, " ", "T", 1)
	for _, layout := range timeLayouts {
		t, err := time.Parse(layout, text)
		switch {
		case err != nil:
		case t.Before(time.UnixMilli(0)) || t.After(queue.MaxDue):
			return t, fmt.Errorf("must be from 1970 to %s", queue.MaxDue.Format(time.RFC3339))
		default:
			return t, nil
		}
	}
	switch {
	case withoutZone.MatchString(s):
		return time.Time{}, errors.New("has no time zone: append Z for UTC, or an offset such as +01:00")
	case dayMonthYear.MatchString(s):
		return time.Time{}, errors.New("is ambiguous: write year, month and day, such as 2027-01-31T08:30:00Z")
	}
	return time.Time{}, errors.New("must be a time such as 2027-01-31T08:30:00.250Z (RFC 3339)")
}
