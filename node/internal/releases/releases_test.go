package releases

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/releasestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The tests with whole nodes and Redis are in node/release_test.go.

func TestAJobLosesItsHandlerIfOnlyTheFormerReleaseServesIt(t *testing.T) {
	t.Parallel()
	before := &former{id: "old", Release: releasestore.Release{Queues: []string{"q"}, Kinds: map[string]*jsonshape.Shape{"mail": jsonshape.Of[[]byte]().Shape}}}
	running := func(release string, workers int) queue.NodeInfo {
		return queue.NodeInfo{Release: release, Workers: workers, Queues: map[string]int{"q": 1}, Kinds: []string{"mail"}}
	}
	for name, tt := range map[string]struct {
		kind  string
		other queue.NodeInfo
		want  bool
	}{
		"a node that the rollout will replace": {"mail", running("old", 1), true},
		"another program":                      {"mail", running("other", 1), false},
		"another program without workers":      {"mail", running("other", 0), true},
		"a pull worker":                        {"mail", queue.NodeInfo{Pulled: map[string][]string{"q": {"mail"}}}, false},
		"a kind that never had a handler":      {"typo", running("old", 1), false},
	} {
		c := check{former: before, nodes: []queue.NodeInfo{tt.other}}
		if got := c.losesHandler(&queue.Claim{Info: jobrun.Info{Queue: "q", Kind: tt.kind}}); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestAPanicWhileDecodingIsAnError(t *testing.T) {
	t.Parallel()
	err := read(Reader{Read: func(*queue.Claim) error { panic("no such colour") }}, nil)
	if err == nil || !strings.Contains(err.Error(), "no such colour") {
		t.Errorf("got %v", err)
	}
}

func TestAFullReportKeepsTheJobsThatStopARollout(t *testing.T) {
	t.Parallel()
	k := New()
	for i := range 2 * maxReported {
		k.stored = append(k.stored, queue.UnreadableJobsInfo{Kind: fmt.Sprint("garbage-", i)})
	}
	k.stored = append(k.stored, queue.UnreadableJobsInfo{Kind: "mail", IsNew: true})
	var n queue.NodeInfo
	k.Describe(&n)
	if len(n.Unreadable) != maxReported || n.Unreadable[0].Kind != "mail" {
		t.Errorf("got %+v", n.Unreadable)
	}
}
