package overview

import (
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

func TestFailingNamesWhoFailsEveryJob(t *testing.T) {
	for name, tt := range map[string]struct {
		breaker    queue.BreakerInfo
		key, title string
	}{
		"a node pauses": {queue.BreakerInfo{Open: true, Others: 2}, "failing:vm3:resize", "vm3 fails every job of kind resize, and leaves them to 2 other nodes."},
		"a pull worker pauses": {queue.BreakerInfo{Open: true, Others: 1, Worker: "web:71"}, "failing:web-71:resize",
			"Pull worker web:71 fails every job of kind resize, and leaves them to 1 other worker."},
		"all fail, and this one pauses":    {queue.BreakerInfo{Open: true}, "failing:vm3:resize", "vm3 fails every job of kind resize, and pauses the kind."},
		"it has no place, and others work": {queue.BreakerInfo{Others: 1}, "failing:vm3:resize", "vm3 fails every job of kind resize."},
		"it has no place, and all fail":    {},
	} {
		t.Run(name, func(t *testing.T) {
			tt.breaker.Kind, tt.breaker.Queue = "resize", "images"
			n := Node{NodeInfo: queue.NodeInfo{Name: "vm3", Breakers: []queue.BreakerInfo{tt.breaker}}}
			var got, want []string
			for _, p := range (&Snapshot{Nodes: []Node{n, n}}).breakerProblems() {
				if got = append(got, p.Key, p.Title); CheckKey(p.Key) != nil {
					t.Errorf("%s cannot be silenced", p.Key)
				}
			}
			if tt.key != "" {
				want = []string{tt.key, tt.title}
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestAFailingNodeIsNamedWhileTheOthersDrain(t *testing.T) {
	s := &Snapshot{Nodes: []Node{
		{NodeInfo: queue.NodeInfo{Name: "vm1", Kinds: []string{"resize"}, Draining: true}},
		{NodeInfo: queue.NodeInfo{Name: "vm3", Kinds: []string{"resize"}, Breakers: []queue.BreakerInfo{{Kind: "resize"}}}},
	}}
	if got := s.breakerProblems(); len(got) != 1 || got[0].Advice != "kelpie nodes drain vm3" {
		t.Errorf("got %+v", got)
	}
}

func TestAFullQueueThatIsPausedShallBeResumed(t *testing.T) {
	q := &Queue{}
	q.Name, q.Capacity, q.Waiting, q.Paused = "imports", 5, 5, true
	if p := (&Snapshot{}).full(q); p.Advice != "kelpie queues resume imports" {
		t.Errorf("got %+v", p)
	}
}
