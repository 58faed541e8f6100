package view

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func nodeWith(session, queueName string, workers ...nodestore.PullWorkerInfo) nodestore.NodeInfo {
	same := nodestore.PullWorkersInfo{Queues: []string{queueName}, Kinds: []string{queueName + ".send"}, Workers: workers}
	return nodestore.NodeInfo{Session: session, HeartbeatAge: 100 * time.Millisecond, PullWorkers: []nodestore.PullWorkersInfo{same}}
}

func TestAWorkerOfTwoNodesCountsOnce(t *testing.T) {
	nodes := []nodestore.NodeInfo{
		nodeWith("a", "mail", nodestore.PullWorkerInfo{Name: "web:7:2", Slots: 3, Jobs: 2, SilentMS: 5000}, nodestore.PullWorkerInfo{Name: "old", Address: "10.0.0.1", Jobs: 4}),
		nodeWith("b", "hooks", nodestore.PullWorkerInfo{Name: "web:7:2", Jobs: 2}),
	}
	workers := PullWorkers(nodes)
	got, _ := json.Marshal(Map(WithWorkers(Map(nodes, NodeOf), workers), func(n Node) []PullWorker { return n.PullWorkers }))
	const want = `[[{"name":"old","host":"10.0.0.1","queues":["mail"],"kinds":["mail.send"],"busy":4,"last_call_age_ms":100}],` +
		`[{"name":"web:7:2","host":"web","queues":["hooks","mail"],"kinds":["hooks.send","mail.send"],"busy":3,"slots":3,"last_call_age_ms":100}]]`
	if string(got) != want {
		t.Errorf("got %s", got)
	}
	if got := WorkersText(workers); got != "2 pull workers with 7 active jobs" {
		t.Errorf("with a worker that sends no slots: %s", got)
	}
	some := VisibleWorkers(workers, func(name string) bool { return name == "hooks" })
	if got := WorkersText(some); got != "1 pull worker with 3 of 3 slots busy" || some[0].QueuesText() != "hooks" || some[0].KindsText() != "" {
		t.Errorf("a viewer of hooks sees %s: %+v", got, some)
	}
	if got := workers[1].QueuesText(); got != "hooks, mail" {
		t.Errorf("the viewer has changed the shared list: %s", got)
	}
}
