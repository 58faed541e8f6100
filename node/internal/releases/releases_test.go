package releases

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/releasestore"
)

// The tests with whole nodes and Redis are in node/release_test.go.

func TestAJobLosesItsHandlerIfOnlyTheFormerReleaseServesIt(t *testing.T) {
	t.Parallel()
	before := &former{id: "old", Release: releasestore.Release{Queues: []string{"q"}, Kinds: map[string]*jsonshape.Shape{"mail": jsonshape.Of[[]byte]().Shape}}}
	running := func(release string, workers int) nodestore.NodeInfo {
		return nodestore.NodeInfo{Release: release, Workers: workers, Queues: map[string]int{"q": 1}, Kinds: []string{"mail"}}
	}
	for name, tt := range map[string]struct {
		kind  string
		other nodestore.NodeInfo
		want  bool
	}{
		"a node that the rollout will replace": {"mail", running("old", 1), true},
		"another program":                      {"mail", running("other", 1), false},
		"another program without workers":      {"mail", running("other", 0), true},
		"a pull worker":                        {"mail", nodestore.NodeInfo{Pulled: map[string][]string{"q": {"mail"}}}, false},
		"a kind that never had a handler":      {"typo", running("old", 1), false},
	} {
		c := check{former: before, nodes: []nodestore.NodeInfo{tt.other}}
		if got := c.losesHandler(&jobrun.Claim{Info: jobrun.Info{Queue: "q", Kind: tt.kind}}); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestAPanicWhileDecodingIsAnError(t *testing.T) {
	t.Parallel()
	err := read(Reader{Read: func(*jobrun.Claim) error { panic("no such colour") }}, nil)
	if err == nil || !strings.Contains(err.Error(), "no such colour") {
		t.Errorf("got %v", err)
	}
}

func TestAFullReportKeepsTheJobsThatStopARollout(t *testing.T) {
	t.Parallel()
	k := New()
	for i := range 2 * maxReported {
		k.stored = append(k.stored, nodestore.UnreadableJobsInfo{Kind: fmt.Sprint("garbage-", i)})
	}
	k.stored = append(k.stored, nodestore.UnreadableJobsInfo{Kind: "mail", IsNew: true})
	var n nodestore.NodeInfo
	k.Describe(&n)
	if len(n.Unreadable) != maxReported || n.Unreadable[0].Kind != "mail" {
		t.Errorf("got %+v", n.Unreadable)
	}
}
