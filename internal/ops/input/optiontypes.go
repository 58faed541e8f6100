package input

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue"
)

// Each job option in options.go must be read from a flag, read from JSON, written as JSON and described in OpenAPI.
// How that is done depends only on the type of its value. So there is one constructor for each type here, such as
// duration, integer and choice, and a row of the table only has to call one of them.

type job = queue.JobOptions

// Value reads and writes the value of an option. The constructors below take an argument field, which returns the
// address of the option's field in a job.
type Value struct {
	Word    string   // stands for the value in the help, such as DURATION; "bool" for a flag without a value
	Choices []string // the allowed values, or nil
	Schema  string   // the JSON Schema, without choices and description

	Set     func(j *job, text string) error // reads the text of a flag
	SetJSON func(j *job, raw []byte) error  // reads valid JSON other than null
	Get     func(j *job) any                // returns the value for JSON, or nil if it is not set
}

// newValue builds a Value from a parser for flags, and a decoder and an encoder for JSON. The option counts as not
// set if its field is zero.
func newValue[T any](word, schema string, field func(*job) *T, parse func(string) (T, error), decode func([]byte) (T, error), encode func(T) any) Value {
	return Value{
		Word: word, Schema: schema,
		Set:     func(j *job, text string) (err error) { *field(j), err = parse(text); return err },
		SetJSON: func(j *job, raw []byte) (err error) { *field(j), err = decode(raw); return err },
		Get: func(j *job) any {
			if reflect.ValueOf(field(j)).Elem().IsZero() {
				return nil
			}
			return encode(*field(j))
		},
	}
}

const stringSchema = `{"type":"string"}`

// quoted turns parse into a decoder for a JSON string. Its error shows the example, to help users who have written
// a number instead.
func quoted[T any](example string, parse func(string) (T, error)) func([]byte) (T, error) {
	return func(raw []byte) (v T, _ error) {
		if raw[0] != '"' {
			return v, fmt.Errorf("must be a string such as %q", example)
		}
		return parse(Unquote(raw))
	}
}

func asIs[T any](v T) any { return v }

func key(word string, parse func(string) (string, error), field func(*job) *string) Value {
	return newValue(word, stringSchema, field, parse, quoted("17", parse), asIs)
}

// duration returns the Value of a duration. It is written in whole milliseconds, as Redis stores it. A negative
// duration counts as not set.
func duration(parse func(string) (time.Duration, error), field func(*job) *time.Duration) Value {
	return newValue("DURATION", stringSchema, field, parse, quoted("90s", parse), func(d time.Duration) any {
		if d < 0 {
			return nil
		}
		return (time.Duration(jobdata.Millis(d)) * time.Millisecond).String()
	})
}

func timestamp(field func(*job) *time.Time) Value {
	return newValue("TIME", `{"type":"string","format":"date-time"}`, field, Time, quoted("2027-01-31T08:30:00Z", Time), func(t time.Time) any {
		if t.IsZero() { // in any zone
			return nil
		}
		return t.UTC()
	})
}

// choice returns the Value of an option that must be one of names. stored converts a name to the type of the field.
func choice[T comparable](word string, names []string, stored func(string) T, field func(*job) *T) Value {
	last := len(names) - 1
	rule := errors.New("must be " + strings.TrimPrefix(strings.Join(names[:last], ", ")+" or "+names[last], " or "))
	parse := func(s string) (v T, _ error) {
		if !slices.Contains(names, s) {
			return v, rule
		}
		return stored(s), nil
	}
	v := newValue(word, stringSchema, field, parse, quoted(names[0], parse), func(v T) any {
		if i := slices.IndexFunc(names, func(name string) bool { return stored(name) == v }); i >= 0 {
			return names[i]
		}
		return v // the reader will refuse it
	})
	v.Choices = names
	return v
}

func asName[T ~string](name string) T { return T(name) }

func asGrowth(name string) queue.Growth { return queue.Growth(name[:1]) }

// integer returns the Value of a whole number from least to most. least must not be negative, because -1 stands for
// an invalid number. stored converts the number to the type of the field.
func integer[T any](least, most int64, stored func(int) T, field func(*job) *T) Value {
	check := Between(least, most)
	parse := func(s string) (T, error) {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			n = -1 // the error names the range
		}
		return stored(int(n)), check(n)
	}
	decode := func(raw []byte) (v T, _ error) { // some programs write 7 as 7.0
		f, err := strconv.ParseFloat(string(raw), 64)
		switch {
		case err != nil && raw[0] != '-' && (raw[0] < '0' || raw[0] > '9'):
			return v, errors.New("must be a number")
		case f != math.Trunc(f):
			return v, errors.New("must be a whole number")
		}
		n := int64(max(-1, min(f, math.MaxInt32))) // no rule allows a larger number
		return stored(int(n)), check(n)
	}
	return newValue("N", fmt.Sprintf(`{"type":"integer","format":"int64","minimum":%d,"maximum":%d}`, least, most), field, parse, decode, asIs)
}

func asInt(n int) int { return n }

func toggle(field func(*job) *bool) Value {
	return newValue("bool", `{"type":"boolean"}`, field, strconv.ParseBool, boolean, asIs)
}

func boolean(raw []byte) (bool, error) {
	if string(raw) != "true" && string(raw) != "false" {
		return false, errors.New("must be true or false")
	}
	return raw[0] == 't', nil
}

// metadata returns the Value of the option meta. It adds pairs to the job's existing pairs, so that the flag can be
// repeated.
func metadata() Value {
	add := func(j *job, pairs map[string]string) error {
		j.Meta = jobdata.MergeMeta(j.Meta, queue.MetaOf(pairs))
		return jobdata.MetaFault(j.Meta)
	}
	return Value{
		Word: "KEY=VALUE", Schema: `{"type":"object","additionalProperties":{"type":"string"}}`,
		Set: func(j *job, text string) error {
			key, value, ok := strings.Cut(text, "=")
			if !ok {
				return errors.New("must be KEY=VALUE, such as tenant=acme")
			}
			return add(j, map[string]string{key: value})
		},
		SetJSON: func(j *job, raw []byte) error {
			pairs, err := stringPairs(raw)
			return cmp.Or(err, add(j, pairs))
		},
		Get: func(j *job) any {
			if j.Meta.IsZero() {
				return nil
			}
			return j.Meta
		},
	}
}

// stringPairs reads an object of strings. A pair with the value null counts as not given.
func stringPairs(raw []byte) (map[string]string, error) {
	pairs := map[string]string{}
	if string(raw) == "[]" { // this is how PHP encodes an empty object
		return nil, nil
	}
	if raw[0] != '{' {
		return nil, errors.New(`must be an object such as {"tenant":"acme"}`)
	}
	for key, value := range Fields(raw) {
		_, twice := pairs[key]
		switch {
		case twice:
			return nil, fmt.Errorf("key %q is given twice", jobdata.Shorten(key, 80))
		case string(value) == "null":
		case value[0] != '"':
			return nil, fmt.Errorf("the value of %q must be a string", jobdata.Shorten(key, 80))
		case len(pairs) == jobdata.MaxMetaPairs:
			return nil, fmt.Errorf("must have at most %d pairs", jobdata.MaxMetaPairs)
		default:
			pairs[key] = Unquote(value)
		}
	}
	return pairs, nil
}
