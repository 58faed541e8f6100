package machine

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

const restFor = time.Minute

// copySpace is what a replica knows before it asks a serving master for a whole copy.
type copySpace struct {
	free, files   int64  // bytes; files are its own old ones
	master, other fields // INFO of the master, and of the other replica
	otherIsFirst  bool   // that one waits for room too, and may delete its files first

	rested       time.Duration
	sinceFailure time.Duration // of the last copy, or never
	failure      string        // its cause, if that is known
}

func (r copySpace) isShort() bool { return r.free < 2*r.master.number("used_memory") }

func (r copySpace) hasJustFailed() bool { return r.sinceFailure < restFor }

// rests keeps a replica from asking for one copy after the other, which burdens the master. It
// tries after the rest, since the estimate may be too high. It tries at once if all work waits for it.
func (r copySpace) rests() bool {
	switch {
	case r.rested >= restFor:
		return false
	case r.hasJustFailed():
		return r.isShort() || r.failure != string(health.DiskShort)
	}
	return r.isShort() && r.other.isLinked()
}

// dropsFiles reports that the replica gives up its old files, which the copy would replace anyway.
// Otherwise nearly full disks could confirm no purge after a power cut. One replica does so at a time.
func (r copySpace) dropsFiles() bool {
	lackedRoom := r.sinceFailure < 2*restFor && r.failure == string(health.DiskShort) && r.isShort()
	wouldFit := r.free+r.files > min(r.master.number("used_memory"), r.master.number("aof_current_size"))
	otherCopies := r.other.answers() && (!r.other.isLinked() || r.other.isRewriting())
	return lackedRoom && wouldFit && !otherCopies && !r.otherIsFirst
}

// dropFiles renames the folder first, so that a power cut leaves all files or none.
func (h *host) dropFiles() error {
	dropped := filepath.Join(h.data, "temp-dropped")
	return errors.Join(os.Rename(h.aofDir(), dropped), atomicfile.SyncDir(h.data), os.RemoveAll(dropped))
}
