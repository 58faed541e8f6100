package lossy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// A struct that embeds a time.Time gets the method MarshalJSON from it. So it is stored as that time alone, and
// its other fields are lost. Reflection cannot tell such a method from one that the struct declares itself, so
// the functions in this file try the encoding out.

// embeddedEncoder returns the embedded field that may have given the struct t its encoding. It returns nil
// if there is none, or if t has no other field to lose.
func embeddedEncoder(t reflect.Type) *reflect.StructField {
	if t.Kind() != reflect.Struct || t.NumField() < 2 || !slices.ContainsFunc(marshalers, t.Implements) {
		return nil
	}
	for f := range t.Fields() {
		if f.Anonymous && f.IsExported() && slices.ContainsFunc(marshalers, f.Type.Implements) {
			return &f
		}
	}
	return nil
}

// lossBeside returns a loss if the struct v has the same JSON as its embedded field, and an exported field
// beside that one does not come back.
func lossBeside(embedded *reflect.StructField, v reflect.Value) *loss {
	if !v.CanInterface() {
		return nil
	}
	whole, _ := json.Marshal(v.Interface()) // it has been encoded before
	part, err := json.Marshal(v.FieldByIndex(embedded.Index).Interface())
	back := reflect.New(v.Type())
	if pointer := back.Elem().FieldByIndex(embedded.Index); pointer.Kind() == reflect.Pointer {
		pointer.Set(reflect.New(pointer.Type().Elem())) // its method UnmarshalJSON needs a receiver
	}
	isInterface := embedded.Type.Kind() == reflect.Interface
	if err != nil || isInterface || !bytes.Equal(whole, part) || json.Unmarshal(whole, back.Interface()) != nil {
		return nil
	}
	for f, value := range v.Fields() {
		isMeant := f.IsExported() && f.Name != embedded.Name && !isLeftOut(f)
		if isMeant && !isEmpty(value) && isEmpty(back.Elem().FieldByIndex(f.Index)) {
			const why = "is not stored, because %s is encoded as the %s that it embeds; give the embedded field a name"
			return &loss{[]string{f.Name}, fmt.Sprintf(why, v.Type(), embedded.Type)}
		}
	}
	return nil
}
