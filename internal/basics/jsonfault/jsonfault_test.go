package jsonfault

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// The workflow ci runs this test with the oldest and the newest Go.
func TestEachMistakeHasOneTextAndPlace(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"a":[1,"\u00e9"]} `: "<nil>",
		" ":                   "EOF",
		`{"a":`:               "unexpected EOF",
		`1.`:                  "unexpected EOF",
		`"a\u12`:              "unexpected EOF",

		`{"a":1,}`: `7: invalid character '}' looking for beginning of object key string`,
		`'a'`:      `0: invalid character '\'' looking for beginning of value`,
		`[tr ue]`:  `3: invalid character ' ' in literal true (expecting 'u')`,
		`{“a”:1}`:  `1: invalid character '“' looking for beginning of object key string`,
		"\uFEFF{}": `0: invalid character '\ufeff' looking for beginning of value`,
		"[\xff]":   `1: invalid character '�' looking for beginning of value`,
		"\"a\nb\"": `2: invalid character '\n' in string literal`,
		`[1.x]`:    `3: invalid character 'x' in numeric literal`,
		`[1e+]`:    `4: invalid character ']' in numeric literal`,

		`"C:\dir"`:      "3: invalid escape sequence in string literal",
		`"\\\n\u12G45"`: "5: invalid escape sequence in string literal",
		`"\uD800\uZ"`:   "7: invalid escape sequence in string literal",

		`{} é`: `3, after the value: invalid character 'é' after top-level value`,

		strings.Repeat("[", 10_001): "10000: objects and arrays are nested too deeply",
	} {
		err := Find([]byte(text))
		got := fmt.Sprint(err)
		if syntax, ok := errors.AsType[*Syntax](err); ok && syntax.FollowsValue {
			got = fmt.Sprintf("%d, after the value: %v", syntax.Index, err)
		} else if ok {
			got = fmt.Sprintf("%d: %v", syntax.Index, err)
		}
		if got != want {
			t.Errorf("%.40q: got %s, want %s", text, got, want)
		}
	}
}
