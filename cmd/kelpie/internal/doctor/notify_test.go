package doctor

import (
	"testing"

	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/queue"
)

func TestJudgeNotify(t *testing.T) {
	with, without := queue.NodeInfo{Name: "a", Pulled: map[string][]string{notifier.Queue: {"k"}}}, queue.NodeInfo{Name: "b"}
	for name, tt := range map[string]struct {
		nodes  []queue.NodeInfo
		wanted bool
		want   status
	}{
		"unused":               {[]queue.NodeInfo{without}, false, ""},
		"not restarted yet":    {[]queue.NodeInfo{without}, true, statusWarning},
		"one of several nodes": {[]queue.NodeInfo{with, without}, false, statusWarning},
		"all nodes":            {[]queue.NodeInfo{with, with}, true, statusOK},
	} {
		if got := append(judgeNotify(tt.nodes, tt.wanted), finding{})[0]; got.Status != tt.want {
			t.Errorf("%s: %+v, want %q", name, got, tt.want)
		}
	}
}
