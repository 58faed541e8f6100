package testkit

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// Golden compares got with the file testdata/name. With update, it writes that file first.
func Golden(t testing.TB, update bool, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if update {
		Check(t, os.WriteFile(path, got, 0o644))
	}
	want, err := os.ReadFile(path)
	Check(t, err)
	if filepath.Ext(name) == ".json" && !json.Valid(got) {
		t.Errorf("%s is not JSON", name)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s (go test -update writes it anew)\ngot:\n%s\nwant:\n%s", name, got, want)
	}
}
