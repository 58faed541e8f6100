package jsonshape

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// After a deploy, a handler can get payloads that another release of the program has written. Before the node
// trusts or rejects such a payload, it needs to know what a Go type would make of it: which values the type would
// drop, and which of its fields would stay unset. The code here finds that out from the type's Shape alone, so it
// also works for the type of a release that no longer runs.

// Check returns an error if a payload seems to have a renamed field: the type would drop a value of the payload,
// and would also leave one of its own fields unset. The argument "writer" is the Mark of the type that wrote the
// payload. Check decodes the payload only if that was another type.
//
// Either sign alone is harmless. A type that drops a value but gets all its fields reads only a part of the payload
// on purpose. A type that drops nothing but leaves a field unset has merely gained a new field. A field does not
// count as unset if it is a pointer, or if either type may omit it.
func (t *Type) Check(writer Mark, payload []byte) error {
	if writer == "" || writer == t.Mark || t.Shape.Is == isAnything {
		return nil
	}
	r := t.Shape.read(writer, payload)
	if !r.looksRenamed() {
		return nil
	}
	return fmt.Errorf("the type %s lacks the job's field %s, and the job lacks the type's field %s. If a field was renamed, keep the "+
		"old field beside the new one. If the two are unrelated, give the new field the option omitempty", t.name, list(r.dropped), list(r.unset))
}

// list names a few fields. The keys of a payload may be long, and may contain anything.
func list(paths map[string]bool) string {
	const most = 3
	var quoted []string
	for _, path := range slices.Sorted(maps.Keys(paths))[:min(len(paths), most)] {
		quoted = append(quoted, fmt.Sprintf("%.60q", path))
	}
	return strings.Join(quoted, " and ")
}

// CouldRead guesses whether an earlier release could read a payload that the type with the shape s has failed to
// read. The argument "former" is the shape of the earlier release's type. If the result is false, the payload was
// already invalid before the deploy.
//
// A shape does not say what a type with its own encoding accepts, so the rest is a guess. A payload with a Mark was
// written from a Go type, and counts as valid. A payload without a Mark counts as invalid if it fits both shapes,
// and both give each of its values the same Go type: the earlier type would then have failed in the same way.
func (s *Shape) CouldRead(former *Shape, writer Mark, payload []byte) bool {
	before := former.read(writer, payload)
	if before.hasMisfit || (writer != "" && before.looksRenamed()) {
		return false
	}
	if writer != "" {
		return true
	}
	now := s.read(writer, payload)
	for path, goType := range now.goTypes {
		if before.goTypes[path] != goType {
			return true
		}
	}
	return now.hasMisfit
}

// reading is what a shape makes of one payload. The keys of its maps are paths.
type reading struct {
	writer Mark

	hasMisfit      bool // a value has the wrong JSON type, or the payload is not JSON
	dropped, unset map[string]bool
	goTypes        map[string]string // the Go type that would receive each value, as in Shape.Go
}

func (r *reading) looksRenamed() bool { return len(r.dropped) > 0 && len(r.unset) > 0 }

func (s *Shape) read(writer Mark, payload []byte) *reading {
	r := &reading{writer: writer, dropped: map[string]bool{}, unset: map[string]bool{}, goTypes: map[string]string{}}
	var value any
	r.hasMisfit = json.Unmarshal(payload, &value) != nil
	r.value(s, "", value)
	return r
}

func (r *reading) value(s *Shape, path string, value any) {
	if s.Go != "" {
		r.goTypes[path] = s.Go
	}
	if s.Is == isAnything || value == nil {
		return
	}
	fits := false
	switch v := value.(type) {
	case map[string]any:
		fits = s.Is == isObject || s.Is == isMap
		if s.Is == isObject {
			r.object(s, path, v)
		} else if fits {
			r.items(s, path, slices.Collect(maps.Values(v)))
		}
	case []any:
		fits = s.Is == isList
		if fits {
			r.items(s, path, v)
		}
	case string:
		fits = s.Is == isString
	case float64:
		fits = s.Is == isNumber
	case bool:
		fits = s.Is == isBool
	}
	r.hasMisfit = r.hasMisfit || !fits
}

func (r *reading) items(s *Shape, path string, items []any) {
	for _, item := range items {
		r.value(s.Item, path, item)
	}
}

func (r *reading) object(s *Shape, path string, object map[string]any) {
	isSet := make([]bool, len(s.Fields))
	for key, value := range object {
		i := slices.IndexFunc(s.Fields, func(f Field) bool { return f.Key == key })
		if i < 0 {
			i = slices.IndexFunc(s.Fields, func(f Field) bool { return strings.EqualFold(f.Key, key) })
		}
		if i >= 0 {
			isSet[i] = true
			r.value(&s.Fields[i].Shape, join(path, s.Fields[i].Key), value)
		} else if !isEmpty(value) {
			r.dropped[join(path, key)] = true
		}
	}
	for i, f := range s.Fields {
		if own := join(path, f.Key); !isSet[i] && !f.IsOmitted && !f.IsPointer && !r.writer.omits(own) {
			r.unset[own] = true
		}
	}
}

// isEmpty reports a value whose loss changes nothing, because an unset field is empty too.
func isEmpty(value any) bool {
	switch v := value.(type) {
	case map[string]any:
		return !slices.ContainsFunc(slices.Collect(maps.Values(v)), func(item any) bool { return !isEmpty(item) })
	case []any:
		return len(v) == 0
	}
	return value == nil || value == "" || value == 0.0 || value == false
}
