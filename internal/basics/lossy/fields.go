package lossy

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// encoding/json silently drops some fields of a struct, such as unexported fields and fields that share a name, and
// has no call that lists them. The code here repeats its rules for choosing fields, so that the package can say
// which field is lost and why. The answer is computed once for each type.

// shape is what encoding/json does with the values of one type.
type shape struct {
	encodesItself        bool                 // the type decides itself what it stores
	encodesItselfPointed bool                 // the same, but encoding/json calls the method only for an addressable value
	embedded             *reflect.StructField // the result of embeddedEncoder
	fields               []field
}

// field is a field of a struct, or of a struct that is embedded in it. Index leads to it from the outer struct.
type field struct {
	reflect.StructField
	key        string // its name in JSON, or "" if it is unexported
	isTagged   bool   // its tag gives the key
	whyDropped string // the reason and the remedy, or "" if the field is stored
}

var shapes sync.Map // reflect.Type -> *shape

var (
	marshalers = []reflect.Type{reflect.TypeFor[json.Marshaler](), reflect.TypeFor[encoding.TextMarshaler]()}

	// The unexported fields of a message of protobuf are only caches.
	protoMessage = reflect.TypeFor[interface{ ProtoMessage() }]()
)

const orLeaveOut = `, or give it the tag json:"-" if its value is not needed`

func shapeOf(t reflect.Type) *shape {
	if known, found := shapes.Load(t); found {
		return known.(*shape)
	}
	// A pointer has no encoding beyond the one of the value that it points to.
	pointer, isPointer := reflect.PointerTo(t), t.Kind() == reflect.Pointer
	hasMethod := !isPointer && slices.ContainsFunc(marshalers, t.Implements)
	s := &shape{
		encodesItself:        hasMethod || pointer.Implements(protoMessage),
		encodesItselfPointed: slices.ContainsFunc(marshalers, pointer.Implements),
		embedded:             embeddedEncoder(t),
	}
	if t.Kind() == reflect.Struct && !s.encodesItself {
		s.fields = fieldsOf(t, nil, nil)
		for i := range s.fields {
			s.fields[i].whyDropped = s.whyDropped(t, s.fields[i])
		}
	}
	shapes.Store(t, s)
	return s
}

// fieldsOf lists the fields that are meant to be stored. As in JSON, the fields of an embedded struct
// take the place of that struct. index leads to t, through the types in outer.
func fieldsOf(t reflect.Type, index []int, outer []reflect.Type) (all []field) {
	if slices.Contains(outer, t) {
		return nil
	}
	for f := range t.Fields() {
		isProtoCache := !f.IsExported() && reflect.PointerTo(t).Implements(protoMessage)
		if isLeftOut(f) || isProtoCache {
			continue
		}
		inner := withoutPointer(f.Type)
		f.Index = slices.Concat(index, f.Index)
		tagged, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch isEmbeddedStruct := f.Anonymous && inner.Kind() == reflect.Struct; {
		case isEmbeddedStruct && tagged == "":
			all = append(all, fieldsOf(inner, f.Index, append(outer, t))...)
		case isEmbeddedStruct || f.IsExported():
			all = append(all, field{StructField: f, key: cmp.Or(tagged, f.Name), isTagged: tagged != ""})
		default:
			all = append(all, field{StructField: f})
		}
	}
	return all
}

// isLeftOut reports whether a field is not meant to be stored: its tag says so, or it is a lock.
func isLeftOut(f reflect.StructField) bool {
	t := withoutPointer(f.Type)
	isLock := t.PkgPath() == "sync" && t != reflect.TypeFor[sync.Map]()
	return isLock || f.Tag.Get("json") == "-"
}

func withoutPointer(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// whyDropped says why encoding/json drops the field f of the struct t, or returns "".
func (s *shape) whyDropped(t reflect.Type, f field) string {
	switch {
	case f.key == "" && s.encodesItselfPointed:
		return fmt.Sprintf("is not stored, because only a pointer to %s has its own encoding; use *%[1]s", t)
	case f.key == "":
		return fmt.Sprintf("is not stored, because it is unexported in %s; export it%s", t, orLeaveOut)
	case slices.ContainsFunc(s.fields, f.isHiddenBy):
		return fmt.Sprintf("is not stored, because two fields of %s have the name %q in JSON; rename it%s", t, f.key, orLeaveOut)
	}
	return ""
}

// isHiddenBy applies the rule of encoding/json for two fields with one name: the field that is embedded
// less deeply wins, and then the field with a tag. In a tie both are dropped.
func (f field) isHiddenBy(other field) bool {
	if other.key != f.key || slices.Equal(other.Index, f.Index) {
		return false
	}
	if len(other.Index) != len(f.Index) {
		return len(other.Index) < len(f.Index)
	}
	return other.isTagged || !f.isTagged
}

// StoredField is a field that encoding/json stores.
type StoredField struct {
	reflect.StructField
	Key string // its name in JSON
}

// StoredFields returns the fields of a struct that encoding/json stores, with the fields of its embedded structs.
func StoredFields(t reflect.Type) (stored []StoredField) {
	all := fieldsOf(t, nil, nil)
	for _, f := range all {
		if f.key != "" && !slices.ContainsFunc(all, f.isHiddenBy) {
			stored = append(stored, StoredField{f.StructField, f.key})
		}
	}
	return stored
}
