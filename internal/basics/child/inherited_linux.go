package child

import (
	"math"
	"sync"

	"golang.org/x/sys/unix"
)

// CloseInherited keeps the programs of jobs from inheriting open files that this process has itself inherited from
// its parent. Call it before starting a program. It sets close-on-exec on all descriptors above 2, which Go does
// only for the descriptors that it opens itself. It has no effect before Linux 5.11.
var CloseInherited = sync.OnceFunc(func() {
	_ = unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC)
})
