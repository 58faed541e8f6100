// Package lossy finds values that do not come back from JSON as they were given.
//
// A value can lose data, as a struct with an unexported field does. It can also only change its form, as an int in
// an interface does, which comes back as a float64. The inputs of jobs and the values of signals go through Refuse,
// which returns an error for a loss. Results and saved values go through Check, which only warns, because the work
// that has made them is already done.
package lossy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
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

// Refuse returns an error if the JSON of v, given as "encoded", has lost data. The error names the field and the
// remedy. If v only changes its form, Refuse warns as Check does.
func Refuse(use Use, name string, v any, encoded []byte) error {
	s := stateIfDoubtful(use, v, encoded)
	if s == nil {
		return nil
	}
	walk := search{use: use}
	if lost := walk.lossIn(reflect.ValueOf(v), false); lost != nil {
		return lost
	}
	s.warn(use, name, walk.change())
	return nil
}

// Check logs a warning if the JSON of v, given as "encoded", has lost or changed something. It warns once for each
// use and type, in the default logger of package slog.
func Check(use Use, name string, v any, encoded []byte) {
	s := stateIfDoubtful(use, v, encoded)
	if s == nil || s.isWarned.Load() {
		return
	}
	walk := search{use: use}
	if lost := walk.lossIn(reflect.ValueOf(v), false); lost != nil {
		s.warn(use, name, lost.Error())
		return
	}
	s.warn(use, name, walk.change())
}

// stateIfDoubtful returns nil if JSON certainly keeps v. For most types that is decided only once, so
// their values are never searched.
func stateIfDoubtful(use Use, v any, encoded []byte) *state {
	if _, isRaw := v.(json.RawMessage); isRaw || v == nil {
		return nil
	}
	k := key{use, reflect.TypeOf(v)}
	known, found := states.Load(k)
	if !found {
		known, _ = states.LoadOrStore(k, &state{mayChange: mayChange(k.t, map[reflect.Type]bool{})})
	}
	if s := known.(*state); s.mayChange || hasReplacementCharacter(encoded) {
		return s
	}
	return nil
}

func (s *state) warn(use Use, name, change string) {
	if change != "" && !s.isWarned.Swap(true) {
		slog.Warn(fmt.Sprintf("kelpie: %s %s will not come back as it was given: %s", use, name, change))
	}
}

// hasReplacementCharacter looks for U+FFFD, which encoding/json puts in place of a byte that is not
// UTF-8.
func hasReplacementCharacter(encoded []byte) bool {
	return bytes.Contains(encoded, []byte("\uFFFD"))
}

// mayChange reports whether a type has an interface, or a field that JSON drops. Most have neither.
func mayChange(t reflect.Type, seen map[reflect.Type]bool) bool {
	s := shapeOf(t)
	if t.Kind() == reflect.Interface || s.embedded != nil {
		return true
	}
	if seen[t] || s.encodesItself {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return mayChange(t.Elem(), seen)
	}
	for _, f := range s.fields {
		if f.whyDropped != "" || mayChange(f.Type, seen) {
			return true
		}
	}
	return false
}
