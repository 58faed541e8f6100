package view

import (
	"testing"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

func TestCrashed(t *testing.T) {
	const guilty = "the only suspect when the node died or was cut off"
	on := func(node, text string) queue.Failure {
		return queue.Failure{Node: node, Reason: queue.ReasonStalled, Error: text}
	}
	live := []nodestore.NodeInfo{
		{Name: "sick", Breakers: []nodestore.BreakerInfo{{CompletedElsewhere: true}}},
		{Name: "a", Breakers: []nodestore.BreakerInfo{{Open: true}, {Worker: "web:*", CompletedElsewhere: true}}},
	}
	restarted := queue.Failure{Node: "b", Worker: "web:7", Reason: queue.ReasonStalled, Error: "worker web:7 was silent for 30s"}
	for name, tt := range map[string]struct {
		failures []queue.Failure
		want     string
	}{
		"no failures":            {nil, ""},
		"a node in a crash loop": {[]queue.Failure{on("sick", guilty), on("sick", guilty)}, ""},
		"a worker in one":        {[]queue.Failure{restarted, restarted}, ""},
		"three nodes":            {[]queue.Failure{on("c", guilty), on("b", guilty), on("a", "not "+guilty)}, "a, b and c"},
		"the same node twice":    {[]queue.Failure{on("a", guilty), on("a", guilty)}, "a"},
		"other jobs ran too":     {[]queue.Failure{on("b", "not "+guilty), on("a", "not "+guilty)}, "a and b"},
		"it died of an error":    {[]queue.Failure{{Reason: queue.ReasonFailed, Error: guilty}, on("b", guilty), on("a", guilty)}, ""},
		"one silent pull worker": {[]queue.Failure{on("a", "worker w was silent for 30s")}, ""},
		"two of them":            {[]queue.Failure{on("a", "worker w was silent for 30s"), on("a", "worker v was silent for 30s")}, "its pull workers"},
	} {
		if got := Crashed(tt.failures, live); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}
