package view

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func TestANodeIsFailingOnlyIfOthersComplete(t *testing.T) {
	n := nodestore.NodeInfo{
		Breakers: []nodestore.BreakerInfo{{Kind: "a", CompletedElsewhere: true, FailedAt: time.Now()}, {Kind: "b", Open: true}, {Kind: "c"}},
		LongJobs: []nodestore.LongJobsInfo{{Kind: "d", Worker: "web:7"}},

		NeverCompleted: []nodestore.NeverCompletedInfo{{Kind: "e", OthersDoBetter: true}},
	}
	if got := strings.Join(NodeTroubles(n), ", "); got != "failing a, pausing b, long d[web:7]" {
		t.Errorf("got %s", got)
	}
	text, err := json.Marshal(NodeOf(n))
	for _, once := range []string{`"completed_elsewhere":true}`, `"failed_at"`, `"long_jobs":[{"kind":"d"`, `"others_do_better":true`} {
		if strings.Count(string(text), once) != 1 {
			t.Errorf("got %s, %v; want one %s", text, err, once)
		}
	}
}
