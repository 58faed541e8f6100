package machines

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Files lists all that the machine has written to its data folder, by their paths in it.
func (m *Machine) Files() (paths []string, _ error) {
	err := fs.WalkDir(os.DirFS(m.dataDir()), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	})
	return paths, err
}

// RememberFiles keeps the present content of all files, for the harm "older".
func (m *Machine) RememberFiles() error {
	paths, err := m.Files()
	m.olderFiles = map[string][]byte{}
	for _, path := range paths {
		if content, err := os.ReadFile(filepath.Join(m.dataDir(), path)); err == nil { // else it was a temporary file
			m.olderFiles[path] = content
		}
	}
	return err
}

// FileHarms are what a power cut may do to a whole file.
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
