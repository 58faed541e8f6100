package sentinel

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

const master1, replica2, replica3 = "10.0.0.1:6379", "10.0.0.2:6379", "10.0.0.3:6379"

// onMachines returns the reports of three healthy machines. The master has the facts of their keepers.
func onMachines() inspection {
	in := inspection{servers: map[string]*serverReport{
		master1: {info: fields{
			"role": "master", "connected_slaves": "2", "redis_version": "8.0.2",
			"slave0": "ip=10.0.0.2,port=6379,state=online", "slave1": "ip=10.0.0.3,port=6379,state=online",
		}},
		replica2: {info: fields{"slave_priority": "100", "master_link_status": "up"}},
		replica3: {info: fields{"slave_priority": "100", "master_link_status": "up"}},
	}}
	for _, n := range []string{"1", "2", "3"} {
		in.servers[master1].facts = append(in.servers[master1].facts, health.Facts{Address: "10.0.0." + n, Name: "vm" + n})
		in.sentinels = append(in.sentinels, sentinelReport{
			addr: "10.0.0." + n + ":26379", leadsTo: master1, info: fields{"run_id": n}, master: fields{"flags": "master"},
			replicas: []fields{{}, {}}, peers: []fields{{}, {}},
		})
	}
	return in
}

func TestTheReserveNamesMachines(t *testing.T) {
	t.Parallel()
	unlink := func(in *inspection) fields {
		in.servers[master1].info["connected_slaves"] = "1"
		return in.servers[replica3].info
	}
	for want, change := range map[string]func(*inspection){
		"": func(in *inspection) { in.servers[master1].facts = nil },
		"vm2: its Sentinel has stopped watching the master, since its clock was set back": func(in *inspection) { in.sentinels[1].master["last-ok-ping-reply"] = "-3564927" },
		"vm2: its Redis could not rewrite its append-only file":                           func(in *inspection) { in.servers[replica2].info["aof_last_bgrewrite_status"] = "err" },
		"vm1: its Redis keeps nothing on disk (appendonly is no)":                         func(in *inspection) { in.servers[master1].info["aof_enabled"] = "0" },
		"vm3: its Redis is still a master, and does not follow the new one":               func(in *inspection) { unlink(in)["role"] = "master" },
		"vm2: its Redis loads its data": func(in *inspection) {
			in.servers[replica2].info["loading"], in.servers[replica2].info["aof_enabled"] = "1", "0"
		},
		"vm3: its Redis has version 7.0.15, and may be unable to copy the master's 8.0.2": func(in *inspection) {
			info := unlink(in)
			info["master_link_status"], info["redis_version"] = "down", "7.0.15"
		},
		"vm1: its Redis is slow: it answers the Sentinels, but not this program in time": func(in *inspection) {
			in.servers[replica2].facts = in.servers[master1].facts
			in.servers[master1] = &serverReport{err: os.ErrDeadlineExceeded}
		},
		"here: its disk cannot be written: read-only file system": func(in *inspection) {
			in.servers[replica3].err = syscall.ECONNREFUSED
			in.local = []health.Facts{{Address: "10.0.0.3", Name: "here", Disk: health.Disk{Error: "read-only file system"}}}
		},
		"vm3: its Redis may be behind: that is unknown, since the check has run out of time": func(in *inspection) {
			master := in.servers[master1]
			master.offset, master.isCutShort = 700, true
			master.info["slave0"] += ",offset=700"
		},
		"sentinel 10.0.0.1:26379 does not reach both replicas": func(in *inspection) { in.sentinels[0].replicas[0]["flags"] = "s_down" },
	} {
		in := onMachines()
		change(&in)
		if r := in.reserve(true); strings.Join(r.Lacks, "; ") != want || r.Whole != (want == "") || len(r.Machines) != Machines {
			t.Errorf("lacks %q, want %q", r.Lacks, want)
		}
	}
}
