package overview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func TestProblemsNameAMachineAndItsCommand(t *testing.T) {
	t.Parallel()
	r := &sentinel.Reserve{Confirmed: true, Machines: health.Diagnose([]health.Seen{
		{Facts: health.Facts{Address: "10.0.0.1", Name: "vm1", Disk: health.Disk{Size: 9 << 30, Free: 1 << 30, Needed: 2 << 30}}, IsMaster: true},
		{Facts: health.Facts{Address: "10.0.0.2", Name: "vm2"}},
		{Facts: health.Facts{Address: "10.0.0.3", Gone: true}, Redis: health.Symptom{Cause: health.Stopped, Text: "does not run"}},
	})}
	r.Lacks = r.LacksOfMachines()
	s := Snapshot{Reserve: WithNodes(r, []Node{
		{nodestore.NodeInfo{Name: "vm1"}, Running}, {nodestore.NodeInfo{Name: "vm1"}, Dead}, {nodestore.NodeInfo{Name: "vm3", Gossip: "10.0.0.3:7946"}, Draining},
	})}
	got := []string{DescribeMachines(s.Reserve.Machines)}
	for _, m := range s.Reserve.Machines {
		got = append(got, m.Name+" "+m.Node+": "+m.Troubles[len(m.Troubles)-1].Command)
	}
	for _, p := range (&judgement{Snapshot: &s}).reserveProblems() {
		got = append(got, fmt.Sprintf("%s|%s|%s|%s", p.Key, p.Title, p.Detail, p.Advice))
		if p.Key != "" && CheckKey(p.Key) != nil {
			t.Errorf("%s cannot be silenced", p.Key)
		}
	}
	const want = `vm1 master (disk-short), vm2 replica, vm3 down (stopped)
vm1 running: du -xhd 3 $(findmnt -no TARGET -T /var/lib/kelpie-redis) | sort -h | tail
vm2 none: systemctl start kelpie
vm3 draining: kelpie nodes resume vm3
|The reserve of Redis is not whole, so no further machine may fail.|vm3: its Redis does not run.|restart no other machine; for vm3, its log says why; on vm3: journalctl -u kelpie-redis -u kelpie-keeper -n 30
machine:all:no-node|Nodes work on fewer than two hosts, so no machine may fail.||start or resume the other nodes; "kelpie machines" has the commands
machine:vm1:disk-short|vm1: its disk has 1.0 GiB free, and Redis needs 2.0 GiB.||delete other files`
	if text := strings.Join(got, "\n"); !strings.HasPrefix(text, want) || r.Machines[0].Name != "10.0.0.3" {
		t.Errorf("got\n%s\nand the original has %+v", text, r.Machines[0])
	}
}

func TestTheBrakeIsNoLackOfMemory(t *testing.T) {
	t.Parallel()
	info := map[string]string{"redis_version": "7.0.15", "aof_enabled": "1", "used_memory": "9000000", "maxmemory": fmt.Sprint(health.Brake)}
	s := Snapshot{}
	s.Redis.MaxBytes = health.Brake
	p := redisProblems(info)[0]
	s.explainMemory(&p)
	if text := p.Title + p.Detail + p.Advice; !strings.Contains(text, "disks of Redis are nearly full") || strings.Contains(text, "memory") {
		t.Errorf("got %+v", p)
	}
}

func TestOnlyThePlannedAbsenceOfAMachineIsSilenced(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, tt := range map[string]struct {
		down       []int // indexes of machines; the reboot of the last one is planned
		until      time.Time
		isSilenced bool
	}{
		"the machine that reboots": {[]int{2}, now.Add(time.Minute), true},
		"it takes too long":        {[]int{2}, now.Add(-time.Second), false},
		"another machine":          {[]int{1}, now.Add(time.Minute), false},
		"a further machine":        {[]int{1, 2}, now.Add(time.Minute), false},
	} {
		seen := []health.Seen{
			{Facts: health.Facts{Address: "10.0.0.1"}, IsMaster: true}, {Facts: health.Facts{Address: "10.0.0.2"}}, {Facts: health.Facts{Address: "10.0.0.3"}},
		}
		for _, i := range tt.down {
			seen[i].Gone, seen[i].Redis = true, health.Symptom{Cause: health.Stopped, Text: "does not run"}
		}
		j := judgement{Snapshot: &Snapshot{At: now, Reserve: &sentinel.Reserve{Confirmed: true, Machines: health.Diagnose(seen)}}}
		j.Reserve.Lacks = j.Reserve.LacksOfMachines()
		j.facts.silences = map[string]store.Silence{"reserve:10.0.0.3": {Key: "reserve:10.0.0.3", Until: tt.until}}
		if p := j.reserveProblems()[0]; p.Rule != RuleReserve || (p.Silence.Key != "") != tt.isSilenced {
			t.Errorf("%s: got %+v", name, p)
		}
	}
}

func TestOnlyItsOwnNodeCountsForAMachine(t *testing.T) {
	t.Parallel()
	r := &sentinel.Reserve{Machines: health.Diagnose([]health.Seen{{Facts: health.Facts{Address: "10.0.0.1", Name: "vm1"}}})}
	for name, tt := range map[string]struct {
		node nodestore.NodeInfo
		want string
	}{
		"its own":                     {nodestore.NodeInfo{Name: "vm1", HTTP: "10.0.0.1:9746"}, "running"},
		"its own with another name":   {nodestore.NodeInfo{Name: "vm1-main", HTTP: "10.0.0.1:9746"}, "running"},
		"and with another port":       {nodestore.NodeInfo{Name: "first", HTTP: "10.0.0.1:80"}, "running"},
		"a guest":                     {nodestore.NodeInfo{Name: "vm1-hookd", Release: "hookd-1"}, "none"},
		"a guest with the same name":  {nodestore.NodeInfo{Name: "vm1", Release: "hookd-1"}, "none"},
		"a guest that has no release": {nodestore.NodeInfo{Name: "hookd"}, "none"},
		"a further instance":          {nodestore.NodeInfo{Name: "vm1-mail", HTTP: "10.0.0.1:9747"}, "none"},
	} {
		tt.node.Gossip = "10.0.0.1:7946"
		if got := WithNodes(r, []Node{{tt.node, Running}}).Machines[0].Node; got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

func TestANodeThatKeepsCrashingIsAProblemBesideAGuest(t *testing.T) {
	t.Parallel()
	for want, unit := range map[string]health.NodeUnit{"vm1: its node keeps crashing": {Restarts: 100}, "vm1: its node has failed": {HasFailed: true}} {
		r := &sentinel.Reserve{Whole: true, Machines: health.Diagnose([]health.Seen{{Facts: health.Facts{Address: "10.0.0.1", Name: "vm1", NodeUnit: unit}}, {Facts: health.Facts{Name: "vm2"}}})}
		s := Snapshot{Nodes: []Node{{nodestore.NodeInfo{Name: "vm1-hookd", Gossip: "10.0.0.1:7946", Release: "hookd-1"}, Running}, {nodestore.NodeInfo{Name: "vm2"}, Running}}}
		s.Reserve = WithNodes(r, s.Nodes)
		got := (&judgement{Snapshot: &s}).reserveProblems()
		if len(got) != 1 || got[0].Key != "machine:vm1:node-fails" || !strings.HasPrefix(got[0].Title, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
