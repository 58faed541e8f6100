// Package lossy warns of values that do not come back from JSON as they were given. Each value that
// Kelpie encodes for a user passes Check: inputs, results, saved values and signals.
package lossy

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
)

// Use is what a value is stored as.
type Use string

// An input and a saved value are read by the code that wrote them, so as the same type. The reader
// of a result or a signal chooses its own type.
const (
	Input  Use = "the input of"
	Saved  Use = "the saved value"
	Result Use = "the result of"
	Signal Use = "the signal"
)

type key struct {
	use Use
	t   reflect.Type
}

type state struct {
	mayChange bool
	isWarned  atomic.Bool
}

var states sync.Map // key -> *state

// Check logs a warning if encoded, the JSON of v, has lost something. It warns once for each use
// and type, in the default logger of package slog.
func Check(use Use, name string, v any, encoded []byte) {
	if _, isRaw := v.(json.RawMessage); isRaw || v == nil {
		return
	}
	k := key{use, reflect.TypeOf(v)}
	known, found := states.Load(k)
	if !found {
		known, _ = states.LoadOrStore(k, &state{mayChange: mayChange(k.t, map[reflect.Type]bool{})})
	}
	s, change := known.(*state), ""
	if s.isWarned.Load() {
		return
	}
	if s.mayChange || hasReplacementCharacter(encoded) {
		change = use.changeOf(reflect.ValueOf(v), 0)
	}
	if change != "" && !s.isWarned.Swap(true) {
		slog.Warn(fmt.Sprintf("kelpie: %s %s will not come back as it was given: %s", use, name, change))
	}
}

// hasReplacementCharacter looks for U+FFFD, which encoding/json puts in place of a byte that is not
// UTF-8. Go 1.26 writes it as an escape sequence, and Go 1.27 as the character itself.
func hasReplacementCharacter(encoded []byte) bool {
	return bytes.Contains(encoded, []byte(`\ufffd`)) || bytes.Contains(encoded, []byte("\uFFFD"))
}

// isOpaque reports whether a type decides itself what it stores. The hidden fields of protobuf
// messages are only caches.
func isOpaque(t reflect.Type) bool {
	return slices.ContainsFunc(opaque, reflect.PointerTo(t).Implements)
}

var opaque = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[interface{ ProtoMessage() }](),
}

// isLeftOut reports whether a field is not meant to be stored.
func isLeftOut(f reflect.StructField) bool {
	return f.Tag.Get("json") == "-" || f.Type.PkgPath() == "sync"
}

func isHidden(f reflect.StructField) bool { return !f.IsExported() && !f.Anonymous }

// mayChange reports whether a type has an interface or an unexported field. Most have neither.
func mayChange(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] || isOpaque(t) {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return mayChange(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if !isLeftOut(f) && (isHidden(f) || mayChange(f.Type, seen)) {
				return true
			}
		}
	}
	return t.Kind() == reflect.Interface
}
