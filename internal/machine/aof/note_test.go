package aof

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func withNote(snapshot []byte, note string, piece int) ([]byte, error) {
	var out bytes.Buffer
	err := AddNote(&out, []byte(note), func(w io.Writer) error {
		for part := range slices.Chunk(snapshot, piece) {
			testkit.Must(w.Write(part))
		}
		return nil
	})
	return out.Bytes(), err
}

func TestASnapshotWithANoteStaysOneThatRedisReads(t *testing.T) {
	t.Parallel()
	plain, note := testkit.Must(os.ReadFile("testdata/base.rdb")), strings.Repeat("settings ", 10000)
	whole := testkit.Must(withNote(plain, note, len(plain)))
	for piece := 1; piece < 30; piece++ {
		if !bytes.Equal(testkit.Must(withNote(plain, note, piece)), whole) {
			t.Errorf("pieces of %d bytes give another file", piece)
		}
	}
	if string(testkit.Must(ReadNote(bytes.NewReader(whole)))) != note || testkit.Must(ReadNote(bytes.NewReader(plain))) != nil {
		t.Error("the note is not read as it was written")
	}
	if _, err := ReadNote(bytes.NewReader(whole[:100])); err == nil {
		t.Error("a part of a note is read")
	}
	path := filepath.Join(t.TempDir(), "backup.rdb")
	testkit.Check(t, os.WriteFile(path, whole, 0o600))
	testkit.Must(CheckSnapshot(path))
	if _, err := exec.LookPath("redis-check-rdb"); err != nil {
		t.Skip("redis-check-rdb is missing")
	}
	if out, err := exec.Command("redis-check-rdb", path).CombinedOutput(); err != nil || !bytes.Contains(out, []byte("Checksum OK")) {
		t.Errorf("%v: %s", err, out)
	}
}

func TestANoteDoesNotHideDamage(t *testing.T) {
	t.Parallel()
	plain := testkit.Must(os.ReadFile("testdata/base.rdb"))
	changed := bytes.Clone(plain)
	changed[len(changed)/2]++
	for _, damaged := range [][]byte{changed, plain[:len(plain)-1], plain[:12], nil} {
		if _, err := withNote(damaged, "note", 7); err == nil {
			t.Errorf("%d bytes get a new checksum", len(damaged))
		}
	}
}
