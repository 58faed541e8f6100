package machine

import (
	"errors"
	"os"
	"path/filepath"
)

// markFirstStart lets a new master start once without rules 4 and 5, since no other copy exists yet. The mark
// is a note that describes the files. So it ends with any change to them, and with a power cut.
func (h *host) markFirstStart() error {
	if err := errors.Join(os.MkdirAll(h.run, 0o755), os.Chmod(h.run, 0o755)); err != nil { // no unit may have run yet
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
