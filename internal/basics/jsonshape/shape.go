// Package jsonshape describes the JSON of a Go type, so that two releases of a program can tell whether they mean
// the same by a payload.
//
// Suppose that a release renames the field "event" to "event_id". encoding/json reads an old payload without an
// error: it drops "event", and leaves "event_id" empty. Type.Check finds that. It needs the Mark of the type that
// wrote the payload, which the producer stores with the job.
package jsonshape

import (
	"encoding"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/internal/basics/lossy"
)

// The values of Shape.Is.
const (
	isAnything = "" // also a type with its own encoding, of which nothing is known
	isObject   = "object"
	isMap      = "map"
	isList     = "list"
	isString   = "string"
	isNumber   = "number"
	isBool     = "bool"
)

// Shape describes a JSON value. It can be stored as JSON itself. The zero value fits any JSON.
type Shape struct {
	Is     string  `json:"is,omitempty"`
	Go     string  `json:"go,omitempty"`     // the Go type of a number, or of a value with its own encoding
	Fields []Field `json:"fields,omitempty"` // the fields, if the value is an object
	Item   *Shape  `json:"item,omitempty"`   // the shape of the items, if the value is a list or a map
}

// Field is a field of an object.
type Field struct {
	Shape
	Key       string `json:"key"`
	IsOmitted bool   `json:"omitted,omitempty"` // the type does not always write the field
	IsPointer bool   `json:"pointer,omitempty"` // the field is a pointer, so a handler can see that it is missing
}

// Type is what the package knows of a Go type.
type Type struct {
	Shape *Shape
	Mark  Mark
	name  string
}

var types sync.Map // reflect.Type -> *Type

// Of returns the description of a type. Only the first call for a type takes time.
func Of[T any]() *Type {
	t := reflect.TypeFor[T]()
	if known, found := types.Load(t); found {
		return known.(*Type)
	}
	shape := new(describer).shapeOf(t)
	described := &Type{Shape: &shape, Mark: markOf(&shape), name: t.String()}
	types.Store(t, described)
	return described
}

// maxValues bounds the shape of a huge type, such as a generated one. Further values get the shape that fits any
// JSON.
const maxValues = 2000

type describer struct {
	outer  []reflect.Type // a recursive type is described down to its first repeat
	values int
}

var ownEncodings = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextUnmarshaler](),
}

func (d *describer) shapeOf(t reflect.Type) Shape {
	d.values++
	if d.values > maxValues || slices.Contains(d.outer, t) {
		return Shape{}
	}
	d.outer = append(d.outer, t)
	defer func() { d.outer = d.outer[:len(d.outer)-1] }()
	if slices.ContainsFunc(ownEncodings, reflect.PointerTo(t).Implements) || t == reflect.TypeFor[json.Number]() {
		return Shape{Go: t.String()}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return d.shapeOf(t.Elem())
	case reflect.Struct:
		return Shape{Is: isObject, Fields: d.fieldsOf(t)}
	case reflect.Map:
		return Shape{Is: isMap, Item: new(d.shapeOf(t.Elem()))}
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 { // it may be base64
			return Shape{Go: t.String()}
		}
		return Shape{Is: isList, Item: new(d.shapeOf(t.Elem()))}
	case reflect.String:
		return Shape{Is: isString}
	case reflect.Bool:
		return Shape{Is: isBool}
	case reflect.Interface:
		return Shape{}
	}
	return Shape{Is: isNumber, Go: t.Kind().String()}
}

func (d *describer) fieldsOf(t reflect.Type) (all []Field) {
	for _, f := range lossy.StoredFields(t) {
		options := strings.Split(f.Tag.Get("json"), ",")[1:]
		field := Field{Key: f.Key, Shape: d.shapeOf(f.Type), IsPointer: f.Type.Kind() == reflect.Pointer}
		field.IsOmitted = slices.Contains(options, "omitempty") || slices.Contains(options, "omitzero")
		for depth := 1; depth < len(f.Index); depth++ { // a nil embedded pointer writes none of its fields
			field.IsOmitted = field.IsOmitted || t.FieldByIndex(f.Index[:depth]).Type.Kind() == reflect.Pointer
		}
		if slices.Contains(options, "string") {
			field.Shape = Shape{Go: f.Type.String() + ",string"}
		}
		all = append(all, field)
	}
	return all
}

// Mark says which type has written a payload. It is "" for a type without fields, and for JSON from elsewhere.
//
// Its first characters are a checksum of the type's shape. A short checksum follows for each field that the type may
// omit. Without these, a reader that takes only a part of the fields could not tell an omitted field from a field
// that the writer does not know.
type Mark string

const (
	shapeSumSize, fieldSumSize = 5, 3

	// maxOmitted keeps a mark short. A type with more omitted fields gets no mark, so its payloads are not checked.
	maxOmitted = 32
)

// IsValid reports whether text that comes from outside has the form of a mark.
func (m Mark) IsValid() bool {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	return len(m) >= shapeSumSize && len(m) <= shapeSumSize+maxOmitted*fieldSumSize && strings.Trim(string(m), alphabet) == ""
}

func markOf(s *Shape) Mark {
	var omitted []string
	hasFields := false
	s.eachField("", func(path string, f *Field) {
		hasFields = true
		if f.IsOmitted {
			omitted = append(omitted, fieldSum(path))
		}
	})
	if !hasFields || len(omitted) > maxOmitted {
		return ""
	}
	text, _ := json.Marshal(s) // plain fields cannot fail
	return Mark(checksum(text)[:shapeSumSize] + strings.Join(omitted, ""))
}

// omits reports that the type which has written a payload knows a field, and may have left it out.
func (m Mark) omits(path string) bool {
	sum := fieldSum(path)
	for at := shapeSumSize; at+fieldSumSize <= len(m); at += fieldSumSize {
		if string(m[at:at+fieldSumSize]) == sum {
			return true
		}
	}
	return false
}

// fieldSum ignores case, as encoding/json does.
func fieldSum(path string) string { return checksum([]byte(strings.ToLower(path)))[:fieldSumSize] }

func checksum(data []byte) string {
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(data)))
}

// eachField visits the fields at all depths. A path such as "lines.price" names no index of a list or key of a map.
func (s *Shape) eachField(path string, visit func(path string, f *Field)) {
	if s.Item != nil {
		s.Item.eachField(path, visit)
	}
	for i := range s.Fields {
		f := &s.Fields[i]
		visit(join(path, f.Key), f)
		f.eachField(join(path, f.Key), visit)
	}
}

func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}
