package jobdata

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A producer can attach a few key-value pairs to a job, such as the id of the request that caused it. Handlers read
// this metadata, and operators search by it. It is stored in the job's header, which is a single line whose fields
// are separated by spaces. So the pairs are escaped, and their size is limited.

// Limits of the metadata of a job.
const (
	MaxMetaPairs = 16
	MaxMetaKey   = 64  // characters
	MaxMetaValue = 256 // bytes
	MaxMetaBytes = 512 // of all keys and values together
)

// Meta is the metadata of a job: a few short key-value pairs of strings, such as a request id. The zero value
// contains no pairs. A Meta is immutable, and two values with the same pairs are equal under ==.
type Meta struct {
	// "&key=value&key=value&", sorted by key and escaped as in a URL. This is the value of the
	// header option m. A string is used instead of a map, so that structs with a Meta stay comparable.
	text string
}

// MetaOf returns metadata with these pairs. The enqueue checks the limits.
func MetaOf(pairs map[string]string) Meta {
	if len(pairs) == 0 {
		return Meta{}
	}
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		b.WriteString("&" + escapeMeta(key) + "=" + escapeMeta(pairs[key]))
	}
	return Meta{b.String() + "&"}
}

// escapeMeta escapes a key or a value. It escapes fewer characters than url.QueryEscape, so that the header stays
// short. url.QueryUnescape reverses it.
func escapeMeta(s string) string {
	var b strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError || !unicode.IsPrint(r) || strings.ContainsRune(" %&+=", r) {
			b.WriteString(url.QueryEscape(s[:size]))
		} else {
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

// MetaMark returns one pair in its encoded form, "&key=value&". If a job has the pair, the metadata in its
// header (option m) contains this text.
func MetaMark(key, value string) string { return MetaOf(map[string]string{key: value}).text }

// MergeMeta returns the pairs of base and over together. If both contain a key, the value in over wins.
func MergeMeta(base, over Meta) Meta {
	switch {
	case base.IsZero():
		return over
	case over.IsZero():
		return base
	}
	pairs := maps.Collect(MetaPairs(base))
	maps.Insert(pairs, MetaPairs(over))
	return MetaOf(pairs)
}

// With returns a copy of m in which key is set to value. It does not change m.
func (m Meta) With(key, value string) Meta { return MergeMeta(m, Meta{MetaMark(key, value)}) }

// Get returns the value of key, or "" if m does not contain the key.
func (m Meta) Get(key string) string {
	for k, value := range MetaPairs(m) {
		if k == key {
			return value
		}
	}
	return ""
}

// Map returns the pairs as a new map, or nil if m is empty.
func (m Meta) Map() map[string]string {
	if m.IsZero() {
		return nil
	}
	return maps.Collect(MetaPairs(m))
}

// IsZero reports whether there are no pairs.
func (m Meta) IsZero() bool { return m.text == "" }

// String returns the pairs on one line, such as: request_id="r1" tenant="acme".
func (m Meta) String() string {
	var parts []string
	for key, value := range MetaPairs(m) {
		parts = append(parts, fmt.Sprintf("%s=%q", escapeMeta(key), value))
	}
	return strings.Join(parts, " ")
}

// MarshalJSON encodes the pairs as a JSON object.
func (m Meta) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(MetaPairs(m))) }

// UnmarshalJSON replaces m with the pairs of a JSON object whose values are strings.
func (m *Meta) UnmarshalJSON(text []byte) error {
	var pairs map[string]string
	err := json.Unmarshal(text, &pairs)
	*m = MetaOf(pairs)
	return err
}

// GobEncode encodes m as JSON, so that encoding/gob can encode structs that contain a Meta.
func (m Meta) GobEncode() ([]byte, error) { return m.MarshalJSON() }

// GobDecode decodes the output of GobEncode into m.
func (m *Meta) GobDecode(text []byte) error { return m.UnmarshalJSON(text) }

// MetaPairs yields the keys and values of m, sorted by key. It skips pairs that cannot be decoded.
func MetaPairs(m Meta) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for pair := range strings.SplitSeq(m.text, "&") {
			key, value, found := strings.Cut(pair, "=")
			key, keyErr := url.QueryUnescape(key)
			value, valueErr := url.QueryUnescape(value)
			if found && keyErr == nil && valueErr == nil && !yield(key, value) {
				return
			}
		}
	}
}

// CheckMeta returns an ErrBadInput that names the first limit which m breaks, or nil.
func CheckMeta(m Meta) error {
	if m.IsZero() {
		return nil
	}
	if err := MetaFault(m); err != nil {
		return fmt.Errorf("meta: %w%w", err, BadInput)
	}
	return nil
}

// MetaFault is like CheckMeta, but its error has no "meta:" prefix and does not wrap BadInput. It is for
// callers that name the field themselves.
func MetaFault(m Meta) error {
	pairs, size := 0, 0
	for key, value := range MetaPairs(m) {
		pairs, size = pairs+1, size+len(key)+len(value)
		switch {
		case key == "" || len(key) > MaxMetaKey || strings.Trim(key, metaKeyCharacters) != "":
			return fmt.Errorf("key %q: must be 1 to %d of A-Z a-z 0-9 . _ -", Shorten(key, 80), MaxMetaKey)
		case len(value) > MaxMetaValue:
			return fmt.Errorf("the value of %s has %d bytes: must be at most %d", key, len(value), MaxMetaValue)
		case !utf8.ValidString(value) || strings.Contains(value, "\x00"):
			return fmt.Errorf("the value of %s must be UTF-8 without NUL", key)
		}
	}
	switch {
	case pairs > MaxMetaPairs:
		return fmt.Errorf("%d pairs: must be at most %d", pairs, MaxMetaPairs)
	case size > MaxMetaBytes:
		return fmt.Errorf("keys and values have %d bytes: must be at most %d", size, MaxMetaBytes)
	}
	return nil
}

const metaKeyCharacters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"
