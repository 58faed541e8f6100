package machinecmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func TestTheStatusHasARowForEachMachineAndEndsWithTheVerdict(t *testing.T) {
	t.Parallel()
	disk := health.Disk{Size: 40 << 30, Free: 31 << 30}
	r := &sentinel.Reserve{Machines: health.Diagnose([]health.Seen{
		{Facts: health.Facts{Address: "10.0.0.3", Name: "vm3\x1b", Disk: disk, RedisUnit: "stopped"}, Redis: health.Symptom{Cause: health.Stopped}},
		{Facts: health.Facts{Address: "10.0.0.2", Gone: true}, Ahead: new(time.Duration)},
		{Facts: health.Facts{Address: "10.0.0.1", Name: "vm1", Disk: disk}, IsMaster: true, Ahead: new(-3 * time.Second)},
	})}
	r.Lacks = append(r.LacksOfMachines(), "the number of replicas is 3, and must be 2")
	const want = `MACHINE   ADDRESS   REDIS    SENTINEL  NODE     DISK         CLOCK      TROUBLE
10.0.0.2  10.0.0.2  replica  ready     unknown  unknown      right      no-keeper
vm1       10.0.0.1  master   ready     unknown  31 GiB free  3s behind  -
vm3       10.0.0.3  down     ready     unknown  31 GiB free  unknown    stopped

warning: 10.0.0.2: no keeper checks its disk, its speed and its users
  > start the keeper
  on 10.0.0.2: systemctl unmask kelpie-keeper && systemctl enable --now kelpie-keeper

! vm3 : the unit kelpie-redis is stopped
  > start it
  on vm3 : systemctl start kelpie-redis

! the number of replicas is 3, and must be 2

No further machine may fail now.`
	if got := machinesText(r, nil, false); got != want {
		t.Errorf("got\n%s", got)
	}
}

func TestAMachineMayFailOnlyWithNodesOnTwoHosts(t *testing.T) {
	t.Parallel()
	on := func(host string, state overview.NodeState) overview.Node {
		return overview.Node{NodeInfo: nodestore.NodeInfo{Name: "node", Gossip: host + ":7946"}, State: state}
	}
	const tooFew = "Nodes work on fewer than two hosts. No further machine may fail now."
	for name, tt := range map[string]struct {
		nodes []overview.Node
		want  string
	}{
		"two hosts":          {[]overview.Node{on("10.0.0.1", overview.Running), on("10.0.0.4", overview.Running)}, "Any one machine may fail now."},
		"two on one host":    {[]overview.Node{on("10.0.0.1", overview.Running), on("10.0.0.1", overview.Running)}, tooFew},
		"one is drained":     {[]overview.Node{on("10.0.0.1", overview.Running), on("10.0.0.2", overview.Draining)}, tooFew},
		"none runs":          {[]overview.Node{}, tooFew},
		"they were not read": {nil, "it is unknown whether a machine may fail now."},
	} {
		if got := verdictOn(&sentinel.Reserve{Whole: true}, tt.nodes, false); !strings.HasSuffix(got, tt.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestTheStatusNamesEachHostThatItCouldNotRead(t *testing.T) {
	t.Parallel()
	all := plan.Hosts{{Name: "vm1", IsServer: true}, {Name: "vm2", IsServer: true}, {Name: "app1"}}
	notes := unreadHosts(all, []error{nil, context.DeadlineExceeded, context.DeadlineExceeded})
	if len(notes) != 2 || !strings.HasPrefix(notes[0], "vm2: ") || !strings.HasPrefix(notes[1], "app1: ") {
		t.Errorf("the notes are %q", notes)
	}
}

func TestTheCheckFailsForTheMachinesOwnNodes(t *testing.T) {
	t.Parallel()
	nodes := func(release string, pulled map[string][]string) (all []overview.Node) {
		for _, host := range []string{"10.0.0.1", "10.0.0.2"} {
			all = append(all, overview.Node{NodeInfo: nodestore.NodeInfo{Gossip: host + ":7946", Release: release, Pulled: pulled}, State: overview.Running})
		}
		return all
	}
	delivering := map[string][]string{"kelpie.notify": {"kelpie.notify"}}
	for name, tt := range map[string]struct {
		unit  health.NodeUnit
		nodes []overview.Node
		want  string
	}{
		"all is well":            {health.NodeUnit{}, nodes("", delivering), "Any one machine may fail now."},
		"a node keeps crashing":  {health.NodeUnit{Restarts: 9}, nodes("", delivering), "The node of vm3 fails."},
		"a node has failed":      {health.NodeUnit{HasFailed: true}, nodes("", delivering), "The node of vm3 fails."},
		"only guests run":        {health.NodeUnit{}, nodes("shop-1", delivering), "Apart from the nodes in your own programs"},
		"nobody sends a message": {health.NodeUnit{}, nodes("", nil), "No node delivers notifications"},
	} {
		r := &sentinel.Reserve{Whole: true, Machines: health.Diagnose([]health.Seen{{Facts: health.Facts{Name: "vm3", NodeUnit: tt.unit}, IsMaster: true}})}
		if got := verdictOn(r, tt.nodes, true); !strings.Contains(got, tt.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}
