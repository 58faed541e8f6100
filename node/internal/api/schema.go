package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// The bodies of the API are Go structs, whose tags give the description and the limits of each field. This file
// derives a JSON Schema from each struct by reflection. The OpenAPI document, the page /docs and the check of
// requests (body.go) all use these schemas, so a field has to be described only once.

const refPrefix = "#/components/schemas/"

// schemas holds the JSON Schema of each struct type. describe fills it once, and requests only read it.
type schemas map[reflect.Type]*jsonschema.Schema

func schemaName(t reflect.Type) string { return strings.ToUpper(t.Name()[:1]) + t.Name()[1:] }

func (all schemas) byName() map[string]*jsonschema.Schema {
	named := map[string]*jsonschema.Schema{}
	for t, s := range all {
		if named[schemaName(t)] != nil {
			panic("two types have the schema name " + schemaName(t))
		}
		named[schemaName(t)] = s
	}
	return named
}

// of returns the schema for the type of v. For an either it allows each of its types, and for nil it returns nil.
func (all schemas) of(v any) *jsonschema.Schema {
	switch v := v.(type) {
	case nil:
		return nil
	case either:
		return &jsonschema.Schema{AnyOf: view.Map(v, all.of)}
	}
	return all.ofType(reflect.TypeOf(v))
}

// ofType returns a new schema for a type. For a struct it returns a reference, and stores the real schema in all.
// The schema of a list does not allow null, so an answer must never contain a nil slice.
func (all schemas) ofType(t reflect.Type) *jsonschema.Schema {
	switch t {
	case reflect.TypeFor[time.Time](), reflect.TypeFor[view.Time]():
		return &jsonschema.Schema{Type: "string", Format: "date-time"}
	case reflect.TypeFor[json.RawMessage]():
		return &jsonschema.Schema{Description: "Any JSON value."} // an empty schema is written as true, which many tools refuse
	case reflect.TypeFor[[]byte]():
		return &jsonschema.Schema{Type: "string", ContentEncoding: "base64"}
	case reflect.TypeFor[addedJobs]():
		return all.of([]addedJob{})
	case reflect.TypeFor[queue.State]():
		return &jsonschema.Schema{Type: "string", Enum: enumOf(queue.States)}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return all.ofType(t.Elem())
	case reflect.Slice:
		return &jsonschema.Schema{Type: "array", Items: all.ofType(t.Elem())}
	case reflect.Map:
		return &jsonschema.Schema{Type: "object", AdditionalProperties: all.ofType(t.Elem())}
	case reflect.Struct:
		if all[t] == nil {
			all[t] = &jsonschema.Schema{Type: "object", Properties: map[string]*jsonschema.Schema{}}
			all.addFields(all[t], t, false)
			if body, ok := reflect.Zero(t).Interface().(withOptions); ok {
				addOptions(all[t], body.options())
			}
		}
		return &jsonschema.Schema{Ref: refPrefix + schemaName(t)}
	}
	s, err := jsonschema.ForType(t, nil)
	if err != nil {
		panic(err)
	}
	s.Format = map[string]string{"integer": "int64", "number": "double"}[s.Type]
	return s
}

// addFields adds the fields of a struct to s. The fields of an embedded pointer are optional.
func (all schemas) addFields(s *jsonschema.Schema, t reflect.Type, allOptional bool) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		isPointer := f.Type.Kind() == reflect.Pointer
		switch {
		case f.Anonymous && isPointer:
			all.addFields(s, f.Type.Elem(), true)
		case f.Anonymous:
			all.addFields(s, f.Type, allOptional)
		case f.IsExported() && name != "-":
			name = cmp.Or(name, f.Name)
			field, omitted := all.ofField(f), strings.Contains(options, "omit")
			if field.Type != "" && !omitted && (isPointer || f.Type == reflect.TypeFor[view.Time]()) {
				field.Type, field.Types = "", []string{field.Type, "null"}
			}
			if s.Properties[name] = field; !omitted && !allOptional {
				s.Required = append(s.Required, name)
			}
		}
	}
}

// withOptions is a body that takes more fields than its struct declares. They come from a table, such as the
// options of a job.
type withOptions interface{ options() []input.Option }

func addOptions(s *jsonschema.Schema, options []input.Option) {
	for _, o := range options {
		field := &jsonschema.Schema{}
		if err := json.Unmarshal([]byte(o.Schema), field); err != nil {
			panic(fmt.Sprintf("schema of option %s: %v", o.Name, err))
		}
		field.Enum, field.Description = enumOf(o.Choices), cmp.Or(o.Doc, strings.ToUpper(o.Help[:1])+o.Help[1:]+".")
		s.Properties[o.Name] = field
	}
}

// ofField returns the schema of a field with its tags applied. For a list, doc, minItems and maxItems apply to the
// list, and the other tags to its elements. If you add a limit here, make bodyCheck enforce it.
func (all schemas) ofField(f reflect.StructField) *jsonschema.Schema {
	s := all.ofType(f.Type)
	s.Description = cmp.Or(f.Tag.Get("doc"), s.Description)
	s.MinItems, s.MaxItems = numberTag[int](f, "minItems"), numberTag[int](f, "maxItems")
	value := cmp.Or(s.Items, s)
	value.Minimum, value.Maximum = numberTag[float64](f, "minimum"), numberTag[float64](f, "maximum")
	value.MaxLength = numberTag[int](f, "maxLength")
	if values := split(f.Tag.Get("enum")); values != nil {
		value.Enum = enumOf(values)
	}
	return s
}

func numberTag[T int | float64](f reflect.StructField, name string) (n *T) {
	if err := json.Unmarshal([]byte(cmp.Or(f.Tag.Get(name), "null")), &n); err != nil {
		panic(fmt.Sprintf("tag %s of field %s: %v", name, f.Name, err))
	}
	return n
}

func enumOf[T ~string](values []T) (enum []any) {
	for _, v := range values {
		enum = append(enum, string(v))
	}
	return enum
}

// typeOf returns the type of a schema without null, or "" if it has none.
func typeOf(s *jsonschema.Schema) string {
	if len(s.Types) > 0 {
		return s.Types[0]
	}
	return s.Type
}

func isRequired(s *jsonschema.Schema, field string) bool { return slices.Contains(s.Required, field) }
