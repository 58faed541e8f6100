package child

import (
	"math"
	"sync"

	"golang.org/x/sys/unix"
)

// CloseInherited sets close-on-exec on the descriptors above 2 that this process
// inherited. Go sets it on its own ones. It has no effect before Linux 5.11.
var CloseInherited = sync.OnceFunc(func() {
	_ = unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC)
})
