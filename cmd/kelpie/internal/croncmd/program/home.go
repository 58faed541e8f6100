package program

import (
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const folderWait = 30 * time.Second

// probes has a channel for each folder that is being asked. It is closed at the answer.
var probes sync.Map

// awaitFolder returns an error if a folder hangs, as on a dead NFS server. Go cannot interrupt a start that
// enters such a folder, so the next garbage collection would stop the whole agent.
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

// askFileSystem is not answered from a cache. Any answer will do, also an error.
func askFileSystem(dir string) { _ = unix.Statfs(dir, new(unix.Statfs_t)) }
