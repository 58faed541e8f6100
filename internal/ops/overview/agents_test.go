package overview

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

func TestOnlyTwoAgentsThatPollForOneLineAreTwins(t *testing.T) {
	t.Parallel()
	at := func(id, address string, lines ...string) nodestore.NodeInfo {
		worker := nodestore.PullWorkerInfo{Name: "cron.db1", AgentID: id, Address: address}
		return nodestore.NodeInfo{PullWorkers: []nodestore.PullWorkersInfo{{Kinds: append(lines, "crontab"), Workers: []nodestore.PullWorkerInfo{worker}}}}
	}
	for name, tt := range map[string]struct {
		other nodestore.NodeInfo
		want  string
	}{
		"a clone":                       {at("B", "10.0.0.2", "backup", "new"), "They call from 10.0.0.1, 10.0.0.2,"},
		"the same agent at two nodes":   {at("A", "10.0.0.1", "backup"), ""},
		"a restart":                     {at("", "10.0.0.1", "backup"), ""},
		"an agent with another crontab": {at("B", "10.0.0.1", "other"), ""},
	} {
		got := ""
		for _, p := range agentProblems([]nodestore.NodeInfo{at("A", "10.0.0.1", "backup"), tt.other}) {
			got += p.Detail
		}
		if !strings.HasPrefix(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestANamespaceNearItsLimitOfSchedulesIsAProblem(t *testing.T) {
	t.Parallel()
	for n, want := range map[int]string{8999: "", 9000: "schedule-limit The namespace has 9,000 of at most 10,000 schedules."} {
		s := Snapshot{Schedules: make([]queue.ScheduleInfo, n)}
		s.judge(facts{})
		if got := titles(&s); !strings.Contains(got, want) || strings.Contains(got, "limit") != (want != "") {
			t.Errorf("%d schedules: %s", n, got)
		}
	}
}
