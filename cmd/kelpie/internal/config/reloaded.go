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

// "kelpie machines apply --settings" makes a node reload its settings with a signal. It must then know whether that
// was enough, or whether a changed setting needs a restart. A signal has no reply, so the node writes its answer
// into a file in its state directory, and the sender waits for that file.

// Reloaded is the answer of a node to a reload.
type Reloaded struct {
	IsComplete bool `json:"complete"` // all settings of the file are in force
}

const reloadedFile = "reloaded"

// Leave writes the answer into the state directory. It ignores errors, because a missing answer only causes a
// needless restart of the node.
func (r Reloaded) Leave(stateDir string) {
	if stateDir != "" {
		text, _ := json.Marshal(r) // it has only a bool
		_ = os.WriteFile(filepath.Join(stateDir, reloadedFile), text, 0o600)
	}
}

// AskForReload deletes any earlier answer, calls signal, and waits for the node's answer until ctx ends.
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

// read reports whether it could read an answer. It runs as root, and the programs of jobs can write to the state
// directory. So it follows no symbolic link, does not hang on a named pipe, and reads at most 1 KiB.
func (r *Reloaded) read(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	_ = f.SetDeadline(time.Now().Add(time.Second)) // fails for an ordinary file, which needs no deadline
	return json.NewDecoder(io.LimitReader(f, 1<<10)).Decode(r) == nil
}
