package machines

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// After a power cut, any file that was not synced may be missing, empty, cut short or out of date. A machine must
// start again whichever of its files was hit. So the chaos run lists all files that a machine has written, and
// damages them in these ways while the machine is off.

// Files lists all files in the machine's data folder, by their paths relative to that folder.
func (m *Machine) Files() (paths []string, _ error) {
	err := fs.WalkDir(os.DirFS(m.dataDir()), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	})
	return paths, err
}

// RememberFiles saves the current content of all files, so that DamageFile can restore it for the harm "older".
func (m *Machine) RememberFiles() error {
	paths, err := m.Files()
	m.olderFiles = map[string][]byte{}
	for _, path := range paths {
		// An error is ignored, because a temporary file may be gone already.
		if content, err := os.ReadFile(filepath.Join(m.dataDir(), path)); err == nil {
			m.olderFiles[path] = content
		}
	}
	return err
}

// FileHarms names the kinds of damage that a power cut may do to a whole file.
var FileHarms = []string{"missing", "empty", "null bytes", "cut", "older"}

// DamageFile applies one of FileHarms to a file of a machine that is off.
func (m *Machine) DamageFile(path, harm string) error {
	whole := filepath.Join(m.dataDir(), path)
	content, err := os.ReadFile(whole)
	if err != nil {
		return err
	}
	older, existed := m.olderFiles[path]
	switch {
	case harm == "missing", harm == "older" && !existed:
		return os.Remove(whole)
	case harm == "older":
		content = older
	case harm == "empty":
		content = nil
	case harm == "null bytes":
		clear(content)
	case harm == "cut":
		content = content[:len(content)/2]
	default:
		return fmt.Errorf("there is no harm %q", harm)
	}
	return os.WriteFile(whole, content, 0o600)
}
