package lossy

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"unicode/utf8"
)

// decodedTypes are those that encoding/json puts into an interface.
var decodedTypes = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[float64](), reflect.TypeFor[string](), reflect.TypeFor[[]any](), reflect.TypeFor[map[string]any](),
}

// maxDepth ends the search in a cycle through fields that encoding/json has skipped.
const maxDepth = 20

// changeOf names the first part of v that JSON changes, and the remedy. It returns "" if there is none.
func (u Use) changeOf(v reflect.Value, depth int) (change string) {
	if !v.IsValid() || v.IsZero() || depth > maxDepth || isOpaque(v.Type()) {
		return ""
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return "a string is not UTF-8; use []byte"
		}
	case reflect.Interface:
		if t := v.Elem().Type(); (u == Input || u == Saved) && !slices.Contains(decodedTypes, t) {
			return fmt.Sprintf("a value of type %s is in an interface, and loses its type; use a struct or a map with that type", t)
		}
		return u.changeOf(v.Elem(), depth)
	case reflect.Pointer:
		return u.changeOf(v.Elem(), depth+1)
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return ""
		}
		for i := 0; i < v.Len() && change == ""; i++ {
			change = u.changeOf(v.Index(i), depth+1)
		}
	case reflect.Map:
		for entry := v.MapRange(); change == "" && entry.Next(); {
			change = cmp.Or(u.changeOf(entry.Key(), depth+1), u.changeOf(entry.Value(), depth+1))
		}
	case reflect.Struct:
		for f, value := range v.Fields() {
			if change != "" || isLeftOut(f) {
				continue
			}
			if isHidden(f) && !value.IsZero() {
				return fmt.Sprintf("the field %s of %s is not stored; export it, or give it the tag json:\"-\"", f.Name, v.Type())
			}
			change = u.changeOf(value, depth+1)
		}
	}
	return change
}
