package input

import (
	"bytes"
	"encoding/json"
	"iter"
)

// A bulk enqueue parses very many small JSON objects, and a json.Decoder needs more time for a job than Redis does.
// So these functions split JSON into its parts without decoding or copying the values. They check nothing: the JSON
// must be valid, and must have no white space around it.

// Fields returns the names and values of an object.
func Fields(object []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for rest := bytes.TrimSpace(object[1:]); len(rest) > 1; {
			var key, value []byte
			key, rest = cutValue(rest)
			if value, rest = cutValue(rest); !yield(Unquote(key), value) {
				return
			}
		}
	}
}

// Elements returns the elements of an array with their indexes.
func Elements(array []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for i, rest := 0, bytes.TrimSpace(array[1:]); len(rest) > 1; i++ {
			var element []byte
			if element, rest = cutValue(rest); !yield(i, element) {
				return
			}
		}
	}
}

// Length returns the number of elements of an array, and 0 for any other value.
func Length(value []byte) (n int) {
	if value[0] == '[' {
		for range Elements(value) {
			n++
		}
	}
	return n
}

// cutValue takes the inside of an object or an array, and splits it after its first key or value.
func cutValue(text []byte) (value, rest []byte) {
	for i, depth := 0, 0; ; i++ {
		switch c := text[i]; {
		case c == '"':
			for i++; text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case depth == 0 && (c == ':' || c == ',' || c == '}' || c == ']'):
			return bytes.TrimSpace(text[:i]), text[i+1:]
		case c == '{', c == '[':
			depth++
		case c == '}', c == ']':
			depth--
		}
	}
}

// Unquote returns the text of a JSON string.
func Unquote(raw []byte) string {
	if bytes.IndexByte(raw, '\\') < 0 {
		return string(raw[1 : len(raw)-1])
	}
	var s string
	_ = json.Unmarshal(raw, &s) // it is valid
	return s
}
