package program

import (
	"sync/atomic"
	"testing"
	"time"
)

func TestAFolderThatHangsIsAskedOnce(t *testing.T) {
	dir, mounted := t.TempDir(), make(chan struct{})
	var asked atomic.Int32
	hangs := func(string) { asked.Add(1); <-mounted }
	for range 3 {
		if awaitFolder(dir, time.Millisecond, hangs) == nil {
			t.Fatal("a folder that hangs was accepted")
		}
	}
	if asked.Load() > 1 {
		t.Errorf("%d threads wait for the folder", asked.Load())
	}
	close(mounted)
	if err := awaitFolder(dir, time.Minute, askFileSystem); err != nil {
		t.Error(err)
	}
}
