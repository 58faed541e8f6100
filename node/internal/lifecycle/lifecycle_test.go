package lifecycle

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

func TestOneOfManyCallersEndsTheLife(t *testing.T) {
	for range 200 {
		l, result := New(), errors.New("the result")
		var owners atomic.Int32
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() {
				if ctx, err := l.Begin(t.Context()); err == nil {
					owners.Add(1)
					<-ctx.Done()
					l.End(result)
				}
			})
			callers.Go(func() {
				if l.Stop() {
					owners.Add(1)
					l.End(result)
				}
				l.Abort()
			})
		}
		callers.Wait()
		if owners.Load() != 1 || l.Wait() != result {
			t.Fatalf("%d callers have ended it, with %v", owners.Load(), l.Wait())
		}
	}
}

func TestATaskStartsOnlyWhileTheOthersRun(t *testing.T) {
	var tasks Tasks[string]
	var started []string
	tasks.Add("before")
	end := tasks.StartEach(func(name string) { started = append(started, name) })
	tasks.Add("during")
	end()
	tasks.Add("after")
	if !slices.Equal(started, []string{"before", "during"}) || len(tasks.All()) != 3 {
		t.Errorf("%v of %v have started", started, tasks.All())
	}
}
