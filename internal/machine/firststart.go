package machine

import (
	"errors"
	"os"
	"path/filepath"
)

// A master normally starts only after it has asked two Sentinels, and compared its files with the files of the replicas
// (rules 4 and 5 in machine.go). The master of a new installation or of a restored backup cannot do that, because
// no other copy exists yet. So the command that creates its files leaves a mark, which lets it start once without
// these checks.
//
// The mark must never excuse a later start. It therefore describes the files, and is void as soon as they change.
// It is also stored in /run, so that a power cut deletes it.

// markFirstStart writes the mark for the present files.
func (h *host) markFirstStart() error {
	// systemd creates this folder, but no unit may have run yet.
	if err := errors.Join(os.MkdirAll(h.run, 0o755), os.Chmod(h.run, 0o755)); err != nil {
		return err
	}
	h.writeNote(noteFirstStart, h.describeFiles())
	return nil
}

func (h *host) isFirstStart() bool {
	mark := readText(h.run, noteFirstStart)
	return mark != "" && mark == h.describeFiles()
}

func (h *host) endFirstStart() error { return remove(filepath.Join(h.run, noteFirstStart)) }
