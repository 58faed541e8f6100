package command

import "golang.org/x/sys/unix"

// tether makes the kernel kill the process group of a program when the node dies, even of SIGKILL. Otherwise the
// children of a script would go on beside the job's next attempt. It needs no helper process.
//
// A tether is a pipe that carries no data, and the node holds both of its ends. With O_ASYNC, Linux signals the
// owner of one end when the other end is closed. Here that owner is the program's process group, and the signal
// is SIGKILL. The kernel closes the files of a dead process in no promised order, so both ends are set up alike.
//
// The kernel remembers the group itself and not its number. So a tether never kills a later group that has got
// the same number.
type tether [2]int

func newTether() (t tether, err error) {
	err = unix.Pipe2(t[:], unix.O_CLOEXEC)
	return t, err
}

// attach ties a process group to the node.
func (t tether) attach(group int) {
	for _, end := range t {
		// These calls fail only if the group has already ended.
		_, _ = unix.FcntlInt(uintptr(end), unix.F_SETOWN, -group)
		_, _ = unix.FcntlInt(uintptr(end), unix.F_SETSIG, int(unix.SIGKILL))
		_, _ = unix.FcntlInt(uintptr(end), unix.F_SETFL, unix.O_ASYNC)
	}
}

// close also kills whatever is left of the group.
func (t tether) close() {
	for _, end := range t {
		_ = unix.Close(end)
	}
}
