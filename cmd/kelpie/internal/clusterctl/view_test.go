package clusterctl

import (
	"bytes"
	"flag"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

var someQueue = view.QueueFacts{
	Nodes: 2, Unserved: []string{"sned"}, Bytes: new(int64(123456)),
	QueueInfo: queue.QueueInfo{
		Name: "mail", Waiting: 3, Delayed: 2, Active: 1, Dead: 4, Paused: true, Limit: 5, OldestWaiting: 90*time.Second + 250*time.Millisecond,
		Totals:     queue.Totals{Enqueued: 11, Completed: 12, Failed: 13, Retried: 14, Stalled: 15, Dead: 16, Cancelled: 17, Stale: 18, Promoted: 19, Removed: 20},
		LastMinute: queue.Flow{In: 1, Out: 2},
	},
}

var someNode = nodestore.NodeInfo{
	Name: "n1", Session: "n1-abc", Version: "v1.0.0", Gossip: "10.0.0.1:7946", Queues: map[string]int{"web": 1, "mail": 3}, Kinds: []string{"report", "webhook"},
	Workers: 10, Active: 4, Draining: true, Sweeper: true, Epoch: 1796030661607036, HeartbeatAge: 120 * time.Millisecond, Members: []string{"n1", "n2"},
}

var update = flag.Bool("update", false, "write the golden files again")

// TestQueueAndNodeViews compares the views of queues and nodes with golden files. The
// fields of the JSON are a promise, the tables may change.
func TestQueueAndNodeViews(t *testing.T) {
	list := func(asJSON bool, header []string, add func(*cli.Listing)) []byte {
		var b bytes.Buffer
		cmd := &cobra.Command{}
		cmd.SetOut(&b)
		l := cli.NewOutput(cmd, asJSON).Listing(header...)
		add(l)
		if err := l.End(&b, "empty"); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	queues := func(l *cli.Listing) {
		_ = l.Add(view.QueueOf(someQueue), chooseColumns(queueRow(someQueue), true, false)...)
	}
	nodes := func(l *cli.Listing) {
		alone := nodestore.NodeInfo{Name: "n3", Session: "n3-ghi", Members: []string{"n3"}}
		bare := nodestore.NodeInfo{Name: "n2", Session: "n2-def"} // it has not described itself yet
		for _, n := range []nodestore.NodeInfo{someNode, alone, bare} {
			_ = l.Add(view.NodeOf(n), nodeRow(n)...)
		}
	}
	testkit.Golden(t, *update, "queues.txt", list(false, chooseColumns(queueColumns, true, false), queues))
	testkit.Golden(t, *update, "queues.json", list(true, queueColumns, queues))
	testkit.Golden(t, *update, "nodes.txt", list(false, nodeColumns, nodes))
	testkit.Golden(t, *update, "nodes.json", list(true, nodeColumns, nodes))
}
