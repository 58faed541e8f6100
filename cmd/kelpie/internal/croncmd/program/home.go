package program

import (
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A program starts in the home folder of its user, which may be on a network file system. If that file system
// hangs, the start would hang too, and in the end the whole agent. So the folder is tested first, and the run fails
// if the folder does not answer within 30 s.

const folderWait = 30 * time.Second

// probes contains a channel for each folder whose check is under way, so that a folder which hangs ties up only
// one goroutine. The channel is closed when the file system answers.
var probes sync.Map

// awaitFolder returns an error if the folder dir does not answer within limit, as on an NFS server that is
// down. The check must come before a program is started in dir: Go cannot interrupt a start that hangs while it
// enters the folder, so the next garbage collection would stop the whole agent.
func awaitFolder(dir string, limit time.Duration, ask func(dir string)) error {
	pending, isOld := probes.LoadOrStore(dir, make(chan struct{}))
	answered := pending.(chan struct{})
	if !isOld {
		go func() {
			ask(dir)
			probes.Delete(dir)
			close(answered)
		}()
	}
	select {
	case <-answered:
		return nil
	case <-time.After(limit):
		return fmt.Errorf("the home folder %s has not answered for %v", dir, limit)
	}
}

// askFileSystem makes a call that is not answered from a cache. Any answer, even an error, shows that the
// folder does not hang.
func askFileSystem(dir string) { _ = unix.Statfs(dir, new(unix.Statfs_t)) }
