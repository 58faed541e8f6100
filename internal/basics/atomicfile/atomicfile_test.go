package atomicfile_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAFailedWriteLeavesOnlyTheOldFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "state")
	testkit.Check(t, atomicfile.Write(path, []byte("old"), 0o600))
	full := errors.New("the disk is full")
	err := atomicfile.Fill(path, 0o600, func(f *os.File) error {
		testkit.Must(f.WriteString("half"))
		return full
	})
	text, files := testkit.Must(os.ReadFile(path)), testkit.Must(filepath.Glob(path+"*"))
	if !errors.Is(err, full) || string(text) != "old" || len(files) != 1 {
		t.Errorf("%v; the file has %q, and the folder has %q", err, text, files)
	}
}

func TestALeftoverDraftDoesNotMakeASecretReadable(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "password")
	testkit.Check(t, os.WriteFile(path+".new", []byte("a longer text"), 0o644))
	testkit.Check(t, atomicfile.Write(path, []byte("new"), 0o600))
	text, mode := testkit.Must(os.ReadFile(path)), testkit.Must(os.Stat(path)).Mode()
	if string(text) != "new" || mode != 0o600 {
		t.Errorf("the file has %q, and the mode %v", text, mode)
	}
}
