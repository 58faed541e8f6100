package queue

import (
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func TestServed(t *testing.T) {
	mail := nodestore.NodeInfo{Name: "a", Queues: map[string]int{"mail": 1}, Kinds: []string{"send"}}
	both := nodestore.NodeInfo{Name: "b", Queues: map[string]int{"mail": 1, "images": 2}, Kinds: []string{"resize"}, Draining: true}
	silent := nodestore.NodeInfo{Name: "c"}
	for name, tt := range map[string]struct {
		nodes       []nodestore.NodeInfo
		queue, kind string
		servesQueue bool
		servesKind  bool
	}{
		"without a node nothing is served":                   {nil, "mail", "send", false, false},
		"a kind is served by the nodes of its queue":         {[]nodestore.NodeInfo{mail, both}, "mail", "send", true, true},
		"a handler on a node of other queues is no help":     {[]nodestore.NodeInfo{mail, both}, "images", "send", true, false},
		"a queue that no node has is not served":             {[]nodestore.NodeInfo{mail, both}, "image", "resize", false, false},
		"a node that drains still serves its queues":         {[]nodestore.NodeInfo{both}, "images", "resize", true, true},
		"a node that has not described itself may serve all": {[]nodestore.NodeInfo{mail, silent}, "image", "any", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodestore.ServedBy(tt.nodes)
			if s.Nodes() != len(tt.nodes) || s.Queue(tt.queue) != tt.servesQueue || s.Kind(tt.queue, tt.kind) != tt.servesKind {
				t.Errorf("nodes %d, queue %v, kind %v; want %d, %v, %v", s.Nodes(), s.Queue(tt.queue), s.Kind(tt.queue, tt.kind),
					len(tt.nodes), tt.servesQueue, tt.servesKind)
			}
		})
	}
}

func TestUnservedKinds(t *testing.T) {
	old := nodestore.NodeInfo{Name: "a", Queues: map[string]int{"mail": 1}, Kinds: []string{"send"},
		Unserved: map[string][]string{"mail": {"sned", "new"}}}
	updated := nodestore.NodeInfo{Name: "b", Queues: map[string]int{"mail": 1}, Kinds: []string{"new", "send"}}
	if got := nodestore.ServedBy([]nodestore.NodeInfo{old, updated}).UnservedKinds("mail"); !slices.Equal(got, []string{"sned"}) {
		t.Errorf("%v, want only the kind that no node has", got)
	}
	if got := nodestore.ServedBy([]nodestore.NodeInfo{updated}).UnservedKinds("mail"); got != nil {
		t.Errorf("%v of a node that says nothing of it, want none", got)
	}
}
