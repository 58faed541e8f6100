package testkit

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Edit replaces the only place of Old in a file by New. Tests plant bugs with it, to show that
// other tests find them.
type Edit struct{ File, Old, New string }

// Apply returns the whole text of each file that the edits change, by its path. It writes nothing.
func Apply(dir string, edits ...Edit) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, e := range edits {
		path, err := filepath.Abs(filepath.Join(dir, e.File))
		if err == nil && files[path] == nil {
			files[path], err = os.ReadFile(path)
		}
		if err != nil {
			return nil, err
		}
		text := string(files[path])
		if n := strings.Count(text, e.Old); n != 1 {
			return nil, fmt.Errorf("%s has %q %d times, not once: fit the edit to the code", e.File, e.Old, n)
		}
		files[path] = []byte(strings.Replace(text, e.Old, e.New, 1))
	}
	return files, nil
}

// BuildTests compiles the tests of the current package with these files in place of the real
// ones, and returns the program.
func BuildTests(t testing.TB, files map[string][]byte) string {
	t.Helper()
	dir := t.TempDir()
	program := filepath.Join(dir, "planted.test")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", Overlay(dir, files), "-o", program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

// Overlay writes the files into dir, and returns the value of go's flag -overlay for them.
func Overlay(dir string, files map[string][]byte) string {
	replace := map[string]string{}
	for path, text := range files {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), "-", filepath.Base(path)))
		NoError(os.WriteFile(replace[path], text, 0o600))
	}
	overlay := filepath.Join(dir, "overlay.json")
	NoError(os.WriteFile(overlay, Must(json.Marshal(map[string]any{"Replace": replace})), 0o600))
	return overlay
}
