package machine

import (
	"fmt"
	"testing"
	"time"
)

func TestAReplicaWithoutRoomForACopy(t *testing.T) {
	t.Parallel()
	fail := func(r *copySpace) { r.sinceFailure, r.failure = time.Second, "disk-short" }
	for name, tt := range map[string]struct {
		change       func(*copySpace)
		rests, drops bool
	}{
		"it rests before it tries":             {func(*copySpace) {}, true, false},
		"for a minute":                         {func(r *copySpace) { r.rested = restFor }, false, false},
		"not if all work waits for it":         {func(r *copySpace) { r.other = nil }, false, false},
		"after a failure its old files go":     {fail, true, true},
		"also if the other replica is away":    {func(r *copySpace) { fail(r); r.other = nil }, true, true},
		"not while the other one copies":       {func(r *copySpace) { fail(r); r.other["master_link_status"] = "down" }, true, false},
		"or is about to":                       {func(r *copySpace) { fail(r); r.other, r.otherIsFirst = nil, true }, true, false},
		"not if that would not help":           {func(r *copySpace) { fail(r); r.free, r.files = 10*mb, 100*mb }, true, false},
		"not after a failure of another cause": {func(r *copySpace) { fail(r); r.failure = "copy-fails" }, true, false},
		"new room ends the rest":               {func(r *copySpace) { fail(r); r.free = 900 * mb }, false, false},
	} {
		r := copySpace{
			free: 250 * mb, files: 400 * mb, sinceFailure: never, other: fields{"role": "slave", "master_link_status": "up"},
			master: fields{"used_memory": fmt.Sprint(400 * mb), "aof_current_size": fmt.Sprint(450 * mb)},
		}
		tt.change(&r)
		if r.rests() != tt.rests || r.dropsFiles() != tt.drops {
			t.Errorf("%s: rests %v, drops its files %v", name, r.rests(), r.dropsFiles())
		}
	}
}
