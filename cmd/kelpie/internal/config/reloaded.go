package config

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Reloaded is the answer of a node to a reload. A signal has none, so the node leaves it in the state
// directory of its unit.
type Reloaded struct {
	IsComplete bool `json:"complete"` // all settings of the file are in force
}

const reloadedFile = "reloaded"

// Leave writes the answer. If that fails, the node is restarted for nothing.
func (r Reloaded) Leave(stateDir string) {
	if stateDir != "" {
		text, _ := json.Marshal(r) // it has only a bool
		_ = os.WriteFile(filepath.Join(stateDir, reloadedFile), text, 0o600)
	}
}

// AskForReload sends the signal, and waits for the answer until ctx ends.
func AskForReload(ctx context.Context, stateDir string, signal func() error) (r Reloaded, _ error) {
	path := filepath.Join(stateDir, reloadedFile)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return r, err
	}
	if err := signal(); err != nil {
		return r, err
	}
	for !r.read(path) {
		select {
		case <-ctx.Done():
			return r, errors.New("the node has not answered")
		case <-time.After(20 * time.Millisecond):
		}
	}
	return r, nil
}

// read is careful, since it runs as root, and the programs of jobs can write to that directory.
func (r *Reloaded) read(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	_ = f.SetDeadline(time.Now().Add(time.Second)) // only a pipe has one
	return json.NewDecoder(io.LimitReader(f, 1<<10)).Decode(r) == nil
}
