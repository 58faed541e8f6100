package jobdata

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode"
)

func FuzzMetadataStaysTextInAHeader(f *testing.F) {
	for _, value := range []string{"", "acme", "a b\n z", "&b=2&", "100%+", "\xff\x00", "日本\u00a0\u2028\ufffd"} {
		f.Add("key", value)
		f.Add(value, "value")
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		meta := MetaOf(map[string]string{key + "x": "other", key: value})
		if strings.ContainsFunc(meta.text, unicode.IsSpace) || !strings.Contains(meta.text, MetaMark(key, value)) {
			t.Fatalf("stored as %q", meta.text)
		}
		h, payload, err := ParseBody(append((&Terms{Meta: meta}).AppendOptions([]byte("1 k 3 5 17")), " t9\nbody"...))
		if err != nil || h.Meta != meta || h.Meta.Get(key) != value || len(h.Meta.Map()) != 2 || string(payload) != "body" {
			t.Fatalf("%q is read as %+v, %v", meta.text, h, err)
		}
	})
}

func TestCheckMetaNamesTheLimit(t *testing.T) {
	var most Meta
	for i := range MaxMetaPairs {
		most = most.With(fmt.Sprintf("%02d", i), strings.Repeat("ü", 15))
	}
	if err := CheckMeta(most); err != nil {
		t.Fatal(err)
	}
	for want, meta := range map[string]Meta{
		"17 pairs":                 most.With("x", ""),
		"have 513 bytes":           most.With("00", strings.Repeat("x", 31)),
		`key ""`:                   Meta{}.With("", "x"),
		`key "a b"`:                Meta{}.With("a b", "x"),
		"must be 1 to 64":          Meta{}.With(strings.Repeat("k", 65), "x"),
		"value of k has 257":       Meta{}.With("k", strings.Repeat("x", 257)),
		"value of k must be UTF-8": Meta{}.With("k", "\xff"),
		"without NUL":              Meta{}.With("k", "\x00"),
	} {
		if err := CheckMeta(meta); !errors.Is(err, ErrBadInput) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestStructsWithMetadataCanBeEncoded(t *testing.T) {
	type job struct{ With, Without Meta }
	want := job{With: Meta{}.With("b", "2").With("a", "1 <")}
	var fromJSON, fromGob job
	var buffer bytes.Buffer
	text, err := json.Marshal(want)
	err = errors.Join(err, json.Unmarshal(text, &fromJSON), gob.NewEncoder(&buffer).Encode(want), gob.NewDecoder(&buffer).Decode(&fromGob))
	if err != nil || fromJSON != want || fromGob != want {
		t.Errorf("%s is read as %v, and gob as %v: %v", text, fromJSON, fromGob, err)
	}
}
