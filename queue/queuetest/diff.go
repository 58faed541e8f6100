package queuetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"
)

// If a test expects a job with a certain input and finds another input, two long JSON texts would be hard to
// compare. So the failure message names only the fields that differ, for example:
//
//	input.to: "bob", want "ann"

// Limits on the size of a failure message.
const (
	showBytes       = 200
	showDifferences = 5
	showJobs        = 10
)

// show formats a payload for a failure message.
func show(payload []byte) string {
	text := string(payload)
	if len(text) > showBytes {
		return fmt.Sprintf("%q... (%d bytes)", text[:showBytes], len(text))
	}
	if !utf8.ValidString(text) || text == "" {
		return strconv.Quote(text)
	}
	return text
}

// diff lists the differences between two payloads, field by field if both are JSON.
func diff(want, have []byte) []string {
	if bytes.Equal(want, have) {
		return nil
	}
	w, err := decode(want)
	h, err2 := decode(have)
	if err != nil || err2 != nil {
		return []string{"input: " + show(have) + ", want " + show(want)}
	}
	var out []string
	compare("input", w, h, &out)
	if n := len(out) - showDifferences; n > 0 {
		out = append(out[:showDifferences], fmt.Sprintf("input: and %d more differences", n))
	}
	return out
}

func decode(b []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber() // large integers keep their digits
	if err = d.Decode(&v); err == nil && d.InputOffset() < int64(len(bytes.TrimRight(b, " \t\r\n"))) {
		err = fmt.Errorf("more than one value")
	}
	return v, err
}

// compare appends the differences between two JSON values to out. where is the path of those values, such as
// "input.items[2]".
func compare(where string, want, have any, out *[]string) {
	switch w := want.(type) {
	case map[string]any:
		if h, ok := have.(map[string]any); ok {
			compareFields(where, w, h, out)
			return
		}
	case []any:
		if h, ok := have.([]any); ok && len(w) == len(h) {
			for i := range w {
				compare(fmt.Sprintf("%s[%d]", where, i), w[i], h[i], out)
			}
			return
		}
	default:
		if want == have {
			return
		}
	}
	*out = append(*out, fmt.Sprintf("%s: %s, want %s", where, encoded(have), encoded(want)))
}

func compareFields(where string, want, have map[string]any, out *[]string) {
	both := maps.Clone(want)
	maps.Copy(both, have)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		path := where + "." + name
		w, inWant := want[name]
		h, inHave := have[name]
		switch {
		case !inHave:
			*out = append(*out, fmt.Sprintf("%s: missing, want %s", path, encoded(w)))
		case !inWant:
			*out = append(*out, fmt.Sprintf("%s: %s, want none", path, encoded(h)))
		default:
			compare(path, w, h, out)
		}
	}
}

func encoded(v any) string {
	b, err := json.Marshal(v) // it came from JSON
	if err != nil {
		return err.Error()
	}
	return show(b)
}
