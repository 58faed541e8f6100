package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func TestTurnsAreSpreadEvenly(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for nodes, gap := range map[int]time.Duration{3: 0, 4: time.Second / 3, 30: time.Second / 3, 100: time.Second / 10} {
		var pauses []time.Duration
		for rank := range nodes {
			pauses = append(pauses, Share{nodes, rank}.Shifted("mail").Pause(now, time.Second, time.Second))
		}
		slices.Sort(pauses)
		for i, pause := range pauses {
			if (pause-pauses[0]-time.Duration(i)*gap).Abs() > time.Microsecond || pause < time.Second || pauses[0] > time.Second+gap+time.Microsecond {
				t.Fatalf("%d nodes pause for %v, want steps of %v from 1s on", nodes, pauses, gap)
			}
		}
	}
}

func describe(n int) (nodes []nodestore.NodeInfo) {
	for i := range n {
		nodes = append(nodes, nodestore.NodeInfo{Session: fmt.Sprint(i), Queues: map[string]int{"q": 1}, Kinds: []string{"k"}, Workers: 1})
	}
	return nodes
}

func TestOnlyNodesThatDoTheSameCount(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*nodestore.NodeInfo){
		"it drains":                   func(n *nodestore.NodeInfo) { n.Draining = true },
		"it has other kinds":          func(n *nodestore.NodeInfo) { n.Kinds = []string{"other"} },
		"it has other queues":         func(n *nodestore.NodeInfo) { n.Queues = nil },
		"it has no workers":           func(n *nodestore.NodeInfo) { n.Workers = 0 },
		"it has pull workers":         func(n *nodestore.NodeInfo) { n.Pulled = map[string][]string{"q": {"k"}} },
		"it has not described itself": func(n *nodestore.NodeInfo) { *n = nodestore.NodeInfo{Session: n.Session} },
	} {
		nodes := describe(10)
		change(&nodes[0])
		if got := count(&snapshot{nodes: nodes}, "5", 10).queues["q"]; got != (Share{9, 4}) {
			t.Errorf("%s: the share is %+v, want rank 4 of 9", name, got)
		}
	}
}

func TestAViewFollowsTheSessionsWithFewCalls(t *testing.T) {
	t.Parallel()
	live, calls := 0, 0
	v, d := NewView("0"), NewDirectory(func(context.Context) ([]nodestore.NodeInfo, error) {
		calls++
		if live == 99 {
			return nil, errors.New("no answer")
		}
		return describe(live), nil
	})
	for _, step := range []struct {
		live, nodes, calls int
		shrunk             bool
	}{{3, 0, 0, false}, {40, 40, 1, false}, {42, 40, 1, false}, {35, 35, 1, false}, {10, 10, 2, true}, {99, 0, 3, true}} {
		live = step.live
		if shrunk := v.Update(t.Context(), d, live, nil)["q"]; shrunk != step.shrunk || v.Of("q").Nodes != step.nodes || calls != step.calls {
			t.Errorf("%d nodes after %d calls, shrunk %v; want %+v", v.Of("q").Nodes, calls, shrunk, step)
		}
	}
}
