package command

import (
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// A job's program gets the node's Redis address in a file, so that a "kelpie enqueue" in the program reaches the
// same cluster. The address may contain a password. On Linux the file therefore exists only in the node's memory,
// and programs open it through /proc.

// memoryFiles keeps one file for each text. The files are never closed: a detached process can keep a path for
// longer than its job runs, and the descriptor number in that path must not come to mean another file of the node.
var memoryFiles = struct {
	sync.Mutex
	byText map[string]*os.File
}{byText: map[string]*os.File{}}

// memoryFile returns a path in /proc at which programs of the node's user can read text until the node exits.
// ok is false if Linux does not let them. That happens when the node's process is not "dumpable", for example
// because its executable has capabilities from setcap.
func memoryFile(text string) (path string, ok bool) {
	if dumpable, _ := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0); dumpable != 1 {
		return "", false
	}
	memoryFiles.Lock()
	defer memoryFiles.Unlock()
	file := memoryFiles.byText[text]
	if file == nil {
		fd, err := unix.MemfdCreate("kelpie-redis", unix.MFD_CLOEXEC)
		if err != nil {
			return "", false
		}
		file = os.NewFile(uintptr(fd), "kelpie-redis")
		if _, err := file.WriteString(text); err != nil || file.Chmod(0o400) != nil {
			_ = file.Close()
			return "", false
		}
		memoryFiles.byText[text] = file
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), file.Fd()), true
}
