package overview

import (
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

type viewerOfNoQueue struct{}

func (viewerOfNoQueue) AllQueues() bool    { return false }
func (viewerOfNoQueue) MayUse(string) bool { return false }

func TestATokenIsOneProblemForAllNodes(t *testing.T) {
	t.Parallel()
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	node := func(name string, state NodeState, expiring map[string]time.Time, plain ...string) Node {
		return Node{nodestore.NodeInfo{Name: name, MinorFormat: store.MinorFormat, ExpiringTokens: expiring, PlainTokens: plain}, state}
	}
	s := Snapshot{At: now, Nodes: []Node{
		node("b", Running, map[string]time.Time{"shop": now.AddDate(0, 0, 9), "old": now}, "shop", "cluster"),
		node("a", Draining, map[string]time.Time{"shop": now.AddDate(0, 0, 2)}, "shop"),
		node("c", Suspected, map[string]time.Time{"gone": now}, "gone"),
	}}
	s.judge(facts{silences: map[string]store.Silence{"plain:cluster": {Key: "plain:cluster", Until: now.Add(time.Hour)}}})
	got := view.Map(s.Problems, func(p Problem) string { return p.Key + " " + p.Title + " " + p.Detail })
	want := []string{
		"token:old Token old has expired and is still used. Nodes have refused its requests since 2027-03-01 at 12:00 UTC.",
		"token:shop Token shop expires on 2027-03-03 at 12:00 UTC. From then on, nodes refuse its requests.",
		"plain:shop Token shop arrives over plain HTTP. Others on the network can read it. It was sent to a, b.",
	}
	if !slices.Equal(got, want) || len(s.Silenced) != 1 {
		t.Errorf("problems %q, silenced %+v", got, s.Silenced)
	}
	for _, p := range slices.Concat(s.Problems, s.Silenced) {
		if err := CheckKey(p.Key); err != nil {
			t.Error(err)
		}
	}
	if seen := s.For(viewerOfNoQueue{}); len(seen.Problems)+len(seen.Silenced)+len(seen.Nodes[0].PlainTokens)+len(seen.Nodes[0].ExpiringTokens) > 0 {
		t.Errorf("a token for some queues sees %+v and %+v", seen.Problems, seen.Nodes)
	}
}
