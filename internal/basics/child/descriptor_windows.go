package child

import "syscall"

// descriptor is the type by which package syscall names an open file.
type descriptor = syscall.Handle
