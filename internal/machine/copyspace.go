package machine

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// A replica that has restarted may need a full copy of the master's data, which must fit on its disk beside its old
// files. If it does not fit, Redis would ask for one copy after another, and each burdens the master.
//
// Suppose that the master uses 1 GB of memory, and the replica has 1.5 GB of disk free. That is less than twice the
// data, so the replica "rests" for a minute before it starts Redis, if the other replica is keeping the cluster
// working. If the copy then fails for lack of room, the replica deletes its old files at its next start, provided
// that this makes enough room.

const restFor = time.Minute

// copySpace is what a replica knows about the room for a full copy, before it starts Redis.
type copySpace struct {
	free, files   int64  // bytes: the free disk, and the size of its own old files
	master, other fields // INFO of the master, and of the other replica
	otherIsFirst  bool   // the other replica waits for room too, and may delete its files first

	rested       time.Duration // how long this start has waited so far
	sinceFailure time.Duration // since the last copy failed, or never
	failure      string        // the cause of that failure, if it is known
}

func (r copySpace) isShort() bool { return r.free < 2*r.master.number("used_memory") }

func (r copySpace) hasJustFailed() bool { return r.sinceFailure < restFor }

// rests reports whether the replica should wait before it asks for a copy. The wait ends after restFor even if the
// disk is still short, because the estimate of the needed room may be too high. If the other replica is not linked,
// all work waits for this replica, so it rests only if a copy has just failed.
func (r copySpace) rests() bool {
	switch {
	case r.rested >= restFor:
		return false
	case r.hasJustFailed():
		return r.isShort() || r.failure != string(health.DiskShort)
	}
	return r.isShort() && r.other.isLinked()
}

// dropsFiles reports whether the replica should delete its old files, which the copy would replace anyway. Without
// that, a power cut with nearly full disks could leave the master with no replica, and then not even a purge of
// jobs could be confirmed. Only one replica deletes its files at a time.
func (r copySpace) dropsFiles() bool {
	lackedRoom := r.sinceFailure < 2*restFor && r.failure == string(health.DiskShort) && r.isShort()
	wouldFit := r.free+r.files > min(r.master.number("used_memory"), r.master.number("aof_current_size"))
	otherCopies := r.other.answers() && (!r.other.isLinked() || r.other.isRewriting())
	return lackedRoom && wouldFit && !otherCopies && !r.otherIsFirst
}

// dropFiles deletes the append-only files. It renames their folder first, so that a power cut leaves all files or
// none.
func (h *host) dropFiles() error {
	dropped := filepath.Join(h.data, "temp-dropped")
	return errors.Join(os.Rename(h.aofDir(), dropped), atomicfile.SyncDir(h.data), os.RemoveAll(dropped))
}
