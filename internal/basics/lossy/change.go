package lossy

import (
	"fmt"
	"math/bits"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

// Some types lose data in JSON only for certain values: an unexported field does no harm while it is empty, and an
// integer in an interface loses digits only if it is huge. So the type alone does not decide. The search here walks
// through one value, and names the first field whose data would not come back.

// decodedTypes are those that encoding/json puts into an interface.
var decodedTypes = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[float64](), reflect.TypeFor[string](), reflect.TypeFor[[]any](), reflect.TypeFor[map[string]any](),
}

// loss is a part of a value that would not arrive. It never quotes that part, which may be a secret.
type loss struct {
	path []string // names of fields and keys of maps, the outermost first
	why  string   // the reason and the remedy
}

func (l *loss) Error() string {
	if len(l.path) == 0 {
		return "the value " + l.why
	}
	return fmt.Sprintf("the field %s %s", strings.Join(l.path, "."), l.why)
}

// in adds the name of the field that contains the loss.
func (l *loss) in(name string) *loss {
	l.path = slices.Insert(l.path, 0, name)
	return l
}

// search walks through a value that encoding/json has accepted. It follows only the fields that were
// encoded, so it meets no cycle.
type search struct {
	use     Use
	untyped reflect.Type // the first type that an interface will not give back
}

// change describes how the value has changed its form, or returns "".
func (s *search) change() string {
	if s.untyped == nil {
		return ""
	}
	return fmt.Sprintf("a value of type %s is in an interface, and loses its type; use a struct or a map with that type", s.untyped)
}

// lossIn returns the first loss in v, or nil. isUntyped says that v will be decoded into an interface.
func (s *search) lossIn(v reflect.Value, isUntyped bool) *loss {
	if !v.IsValid() || v.IsZero() {
		return nil
	}
	shape := shapeOf(v.Type())
	if shape.embedded != nil {
		return lossBeside(shape.embedded, v)
	}
	isPointedEncoder := shape.encodesItselfPointed && v.CanAddr()
	if shape.encodesItself || isPointedEncoder {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return &loss{why: "has a string that is not UTF-8; convert the text to UTF-8, or use []byte"}
		}
	case reflect.Int, reflect.Int64, reflect.Uint, reflect.Uint64:
		if isUntyped && !fitsFloat(v) {
			return &loss{why: "loses digits, because an integer in an interface is decoded as a float64; use a field with an integer type, or a string"}
		}
	case reflect.Interface:
		isReadAsWritten := s.use == Input || s.use == Saved
		if t := v.Elem().Type(); isReadAsWritten && s.untyped == nil && !slices.Contains(decodedTypes, t) {
			s.untyped = t
		}
		return s.lossIn(v.Elem(), isReadAsWritten)
	case reflect.Pointer:
		return s.lossIn(v.Elem(), isUntyped)
	case reflect.Slice, reflect.Array:
		return s.lossInItems(v, isUntyped)
	case reflect.Map:
		return s.lossInEntries(v, isUntyped)
	case reflect.Struct:
		return s.lossInFields(v, shape.fields, isUntyped)
	}
	return nil
}

func (s *search) lossInItems(v reflect.Value, isUntyped bool) *loss {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return nil
	}
	for i := range v.Len() {
		if lost := s.lossIn(v.Index(i), isUntyped); lost != nil {
			return lost
		}
	}
	return nil
}

func (s *search) lossInEntries(v reflect.Value, isUntyped bool) *loss {
	for entry := v.MapRange(); entry.Next(); {
		key := entry.Key()
		if lost := s.lossIn(key, false); lost != nil { // a key is stored as a string, so it keeps its digits
			return lost
		}
		if lost := s.lossIn(entry.Value(), isUntyped); lost != nil {
			return lost.in(fmt.Sprintf("%.100s", fmt.Sprint(key)))
		}
	}
	return nil
}

func (s *search) lossInFields(v reflect.Value, fields []field, isUntyped bool) *loss {
	for i := range fields {
		f := &fields[i]
		value, err := v.FieldByIndexErr(f.Index)
		if err != nil || isEmpty(value) { // the error means that an embedded pointer is nil
			continue
		}
		if f.whyDropped != "" {
			return &loss{[]string{f.Name}, f.whyDropped}
		}
		isQuoted := isUntyped && strings.Contains(f.Tag.Get("json"), ",string")
		if lost := s.lossIn(value, isUntyped && !isQuoted); lost != nil {
			return lost.in(f.Name)
		}
	}
	return nil
}

// isEmpty reports whether v holds no data that could be lost.
func isEmpty(v reflect.Value) bool {
	if v.Kind() == reflect.Map || v.Kind() == reflect.Slice {
		return v.Len() == 0
	}
	return v.IsZero()
}

// fitsFloat reports whether a float64, which has 53 significant bits, holds the integer v exactly.
func fitsFloat(v reflect.Value) bool {
	var size uint64
	if v.CanUint() {
		size = v.Uint()
	} else {
		size = uint64(max(v.Int(), -v.Int()))
	}
	return bits.Len64(size)-bits.TrailingZeros64(size) <= 53
}
