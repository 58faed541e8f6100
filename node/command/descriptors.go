package command

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// A process may have only so many files open. This file keeps programs from using up the node's file descriptors,
// and recognizes a start that has failed for lack of them.

const (
	// filesToStart is how many descriptors the start of a program needs at once. The progress pipe takes one, and
	// so does the process itself. Four more pipes take two each: input, output, the fork, and the tether, which
	// kills the program if the node dies.
	filesToStart = 10

	// maxReserve is the most descriptors that programs leave to the rest of the node, such as new connections to
	// Redis. If the limit on open files is below 512, the reserve is a quarter of that limit.
	maxReserve = 128
)

var (
	opening  sync.RWMutex // shared by starts that surely have enough descriptors; otherwise one start holds it alone
	starting atomic.Int64 // counts the starts that are in progress or wait for that lock
)

// withFreeFiles calls open, unless the descriptors for one more program would come from the node's reserve.
//
// The system always hands out the lowest free number, so the reserve is simply the highest numbers. While no
// program runs, one program may use the reserve, because a node with a very low limit would otherwise run none.
func withFreeFiles(open func() error) error {
	limit := child.FileLimit()
	usable := limit - min(limit/4, maxReserve)
	others := int(starting.Add(1) - 1 + known.count.Load())
	defer starting.Add(-1)

	// Usually there are enough descriptors to start programs side by side. A low free number does not prove that,
	// because it may be a gap below the descriptors of other programs. So assume that each other program takes as
	// many as a start does.
	if room := usable - filesToStart*others; room > 0 {
		opening.RLock()
		if highest, err := highestOfNextFiles(filesToStart); !isOutOfFiles(err) && highest < room {
			defer opening.RUnlock()
			return open()
		}
		opening.RUnlock()
	}

	opening.Lock()
	defer opening.Unlock()
	highest, err := highestOfNextFiles(filesToStart)
	if isOutOfFiles(err) {
		return err
	}
	if highest >= usable && known.count.Load() > 0 {
		return syscall.EMFILE
	}
	return open()
}

func isOutOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// returnIfOutOfFiles takes the error of a program that has not started. If descriptors were lacking, it returns
// an error that sends the job back to its queue, and that names the remedy. It returns any other error unchanged.
func returnIfOutOfFiles(err error) error {
	switch {
	case errors.Is(err, syscall.EMFILE):
		return jobrun.NoRoom(fmt.Errorf("too few file descriptors to start a program, under a limit of %d open files: "+
			"raise that limit (LimitNOFILE in the unit, or ulimit -n), or lower the number of workers", child.FileLimit()))
	case errors.Is(err, syscall.ENFILE):
		return jobrun.NoRoom(errors.New("too few file descriptors to start a program, because the whole system has too many open files: " +
			"raise its limit (sysctl fs.file-max on Linux), or lower the number of workers"))
	}
	return err
}
