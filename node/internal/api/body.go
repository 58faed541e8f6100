package api

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
)

// A JSON request body is checked against the same schema that the OpenAPI document publishes for its route. So the
// documentation and the checks cannot drift apart, and a misspelt field is refused instead of ignored. The caller
// gets up to 20 faults in one response, each with the path of its field.

// decode checks the body against the schema of route.body, and stores it in v.
func (c *call) decode(v any) error {
	text, err := c.readJSON()
	if err != nil {
		return err
	}
	return c.unmarshal(text, v)
}

// readJSON returns a body that is one JSON value, and not null.
func (c *call) readJSON() ([]byte, error) {
	text, err := c.readBody()
	if err != nil {
		return nil, err
	}
	return text, c.checkJSON(text)
}

func (c *call) checkJSON(text []byte) error {
	if i := plaintext.Invalid(text); i >= 0 {
		return badField("body", "byte %d of the body is not UTF-8", i+1)
	}
	if !json.Valid(text) {
		return badField("body", "the body must be JSON such as %s: %v", c.route.example, input.CheckJSON(text))
	}
	if string(text) == "null" {
		return badField("body", "the body must be JSON such as %s, not null", c.route.example)
	}
	return nil
}

// unmarshal is decode for the text from readJSON.
func (c *call) unmarshal(text []byte, v any) error {
	check := bodyCheck{named: c.spec.Components.Schemas}
	if check.value(c.schemas.of(c.route.body), []byte("body"), text); check.faults != nil {
		return check.err()
	}
	err := json.Unmarshal(text, v)
	if corrupt, ok := errors.AsType[base64.CorruptInputError](err); ok { // it comes inside an UnmarshalTypeError
		return unreadable(corrupt)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		field := fieldPath(e, text)
		return badField("body."+field, "%s: %.100s is not of the type %s", field, e.Value, e.Type.Kind())
	} else if err != nil {
		return unreadable(err)
	}
	return nil
}

// fieldPath returns the path of the invalid field as the API spells it. The path in the error of encoding/json also
// contains array indexes and the sender's capital letters. So fieldPath keeps only the names, in lower case.
func fieldPath(e *json.UnmarshalTypeError, body []byte) string {
	body = bytes.ToLower(body)
	names := strings.Split(strings.ToLower(e.Field), ".")
	names = slices.DeleteFunc(names, func(name string) bool { return !bytes.Contains(body, []byte(`"`+name+`"`)) })
	return strings.Join(names, ".")
}

// bodyCheck checks valid JSON against a schema. The validator of package jsonschema is not used, because it reports
// only one fault, and needs the decoded value, which can take a hundred times the memory of its text. bodyCheck
// reads the text in place, skips payloads and results, and stops after maxFaults.
type bodyCheck struct {
	named map[string]*jsonschema.Schema
	faults

	last  *jsonschema.Schema // the schema of the last object, which the elements of a list share
	names []string           // the sorted field names of that schema, as a cache
}

func (b *bodyCheck) fail(path []byte, format string, args ...any) {
	at := jobdata.Shorten(string(path), 120)
	b.add(at, "%s: %s", strings.TrimPrefix(at, "body."), fmt.Sprintf(format, args...))
}

func (b *bodyCheck) value(s *jsonschema.Schema, path, text []byte) {
	if s.Ref != "" {
		s = b.named[strings.TrimPrefix(s.Ref, refPrefix)]
	}
	switch want, first := typeOf(s), text[0]; {
	case want == "", want == "boolean" && (first == 't' || first == 'f'), first == 'n' && slices.Contains(s.Types, "null"):
	// skipped, so that a bad added job fails only its own job and not the request
	case s.Items != nil && s.Items.Ref == refPrefix+"AddedJob":
	case want == "object" && first == '{' && s.AdditionalProperties != nil && typeOf(s.AdditionalProperties) != "": // a map: its reader checks it
	case want == "object" && first == '{':
		b.object(s, path, text)
	case want == "array" && first == '[':
		b.array(s, path, text)
	case want == "string" && first == '"':
		b.text(s, path, input.Unquote(text))
	case want == "integer", want == "number":
		b.number(s, path, text)
	default:
		b.fail(path, "expected %s", want)
	}
}

// object checks an object. It reports faults in the order of the field names, and unknown fields last. As in
// encoding/json, the case of a name does not matter, and a field may appear twice.
func (b *bodyCheck) object(s *jsonschema.Schema, path, text []byte) {
	if b.last != s {
		b.last, b.names = s, slices.Sorted(maps.Keys(s.Properties))
	}
	names := b.names
	values := make([][]byte, len(names))
	field := func(i int) {
		if required := isRequired(s, names[i]); values[i] == nil && required {
			b.fail(path, "expected required property %s to be present", names[i])
		} else if values[i] != nil && (required || string(values[i]) != "null") {
			b.value(s.Properties[names[i]], append(append(path, '.'), names[i]...), values[i])
		}
	}
	var unknown bodyCheck
	for key, value := range input.Fields(text) {
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, key) })
		switch {
		case b.full():
			return
		case i >= 0:
			if values[i] != nil {
				field(i)
			}
			values[i] = value
		case !unknown.full():
			unknown.fail(fmt.Appendf(path, ".%s", key), "unknown field, see /docs")
		}
	}
	for i := range names {
		field(i)
	}
	for _, f := range unknown.faults {
		b.add(f.Location, "%s", f.Message)
	}
}

func (b *bodyCheck) array(s *jsonschema.Schema, path, text []byte) {
	if s.MinItems != nil && input.Length(text) < *s.MinItems {
		b.fail(path, "expected array length >= %d", *s.MinItems)
	}
	if s.MaxItems != nil && input.Length(text) > *s.MaxItems {
		b.fail(path, "expected array length <= %d", *s.MaxItems)
	}
	path = slices.Grow(append(path, '['), 32) // all elements share it
	for i, element := range input.Elements(text) {
		if b.full() {
			return
		}
		b.value(s.Items, append(strconv.AppendInt(path, int64(i), 10), ']'), element)
	}
}

var base64Text = regexp.MustCompile(`^[a-zA-Z0-9+/_-]*=*$`)

func (b *bodyCheck) text(s *jsonschema.Schema, path []byte, value string) {
	if s.MaxLength != nil && utf8.RuneCountInString(value) > *s.MaxLength {
		b.fail(path, "expected length <= %d", *s.MaxLength)
	}
	if s.ContentEncoding == "base64" && !base64Text.MatchString(value) {
		b.fail(path, "expected string to be base64 encoded")
	}
	if s.Enum != nil && !slices.Contains(s.Enum, any(value)) {
		b.fail(path, `expected value to be one of "%s"`, join(s.Enum, ", "))
	}
}

func (b *bodyCheck) number(s *jsonschema.Schema, path, text []byte) {
	n, err := strconv.ParseFloat(string(text), 64)
	if err != nil || typeOf(s) == "integer" && n != math.Trunc(n) {
		b.fail(path, "expected %s", typeOf(s))
	}
	if err == nil && s.Minimum != nil && n < *s.Minimum {
		b.fail(path, "expected number >= %v", *s.Minimum)
	}
	if err == nil && s.Maximum != nil && n > *s.Maximum {
		b.fail(path, "expected number <= %v", *s.Maximum)
	}
}
