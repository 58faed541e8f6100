package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
)

// The flag types here parse and check their value as soon as it is set. Environment variables and the settings file
// set the same flags, so a rule such as "must be a positive duration" is written once, and holds for all three
// sources. The small interfaces at the top tell the readers of those sources how to treat a flag: as a secret, or
// as a list.

// SecretValue is a flag whose value must never be printed. Secret returns the value, and may be used only for
// comparisons.
type SecretValue interface{ Secret() string }

// ListValue is a flag with several values. In a file it can be a list, or a map if each
// value is NAME=VALUE.
type ListValue interface{ TakesPairs() (pairs bool) }

// CommaValue is a flag whose text is split at commas.
type CommaValue interface{ SplitsAtCommas() }

// Value is a flag with a single value, which Set parses and checks.
type Value[T any] struct {
	v     *T
	Text  string // the value as it was written
	word  string // stands for the value in the help, such as DURATION
	Given bool   // Set was called, so Text is not the default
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

// ValueFlag returns a flag that stores its parsed value in v. word stands for the value in the help, and text is
// the default that the help shows. The caller must put the default into v itself.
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
	return func(s string) (string, error) { return s, Rule(jobdata.CheckName(what, s)) }
}

func ParseID(s string) (string, error) { return s, Rule(jobdata.CheckID(s)) }

// IntFlag is an optional integer flag: *v stays nil unless the flag is set.
func IntFlag(v **int, check func(int64) error) *Value[*int] {
	return &Value[*int]{v: v, word: "N", parse: func(s string) (*int, error) {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			// Prefer the error of check, which names the valid range.
			return nil, cmp.Or(check(-1), errors.New("must be a whole number"))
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

// ListFlag returns a flag with several values. It takes its arguments as ValueFlag does.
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

// These parsers are shared with job files and the HTTP API, so that flags follow the same rules.
var (
	Between       = input.Between
	Rule          = input.Rule
	ParseDuration = input.Duration
	ParsePositive = input.Positive
	ParseTime     = input.Time
)
