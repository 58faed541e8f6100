package sentinel

import (
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestVerdictAboutAReplyWithOneReplica(t *testing.T) {
	t.Parallel()
	replied := time.Now()
	// says is the answer of Sentinel a, b or c.
	says := func(who, master, flags string, epoch int64, down ...string) answer {
		peers := slices.DeleteFunc([]string{"a", "b", "c"}, func(p string) bool { return p == who })
		return answer{asked: replied.Add(1), master: master, flags: flags, epoch: epoch, peers: peers, down: down}
	}
	agrees := func(who string, down ...string) answer { return says(who, "ours", "master", 5, down...) }
	early, silent := agrees("c"), answer{asked: replied.Add(1), err: io.EOF}
	early.asked = replied
	knowsAFourth := func(a answer) answer {
		a.peers, a.down = append(a.peers, "d"), append(a.down, "d")
		return a
	}
	for name, tt := range map[string]struct {
		answers []answer
		want    verdict
	}{
		"all agree":                          {[]answer{agrees("a"), agrees("b"), agrees("c")}, stands},
		"the third leads a failover":         {[]answer{agrees("a"), agrees("b"), says("c", "ours", "master,failover_in_progress", 5)}, doubtful},
		"it does, and seems down to them":    {[]answer{agrees("a", "c"), agrees("b", "c"), says("c", "ours", "master,failover_in_progress", 5)}, doubtful},
		"it has finished a failover":         {[]answer{agrees("a"), agrees("b"), says("c", "other", "master", 6)}, doubtful},
		"it names another in the same epoch": {[]answer{agrees("a"), agrees("b"), says("c", "other", "master", 5)}, doubtful},
		"it has missed the last failover":    {[]answer{agrees("a"), agrees("b"), says("c", "other", "master", 4)}, stands},
		"it does not reach the master":       {[]answer{agrees("a"), agrees("b"), says("c", "ours", "s_down,master", 5)}, stands},
		"two do not":                         {[]answer{agrees("a"), says("b", "ours", "s_down,master", 5), says("c", "ours", "s_down,master", 5)}, doubtful},
		"it was asked before the reply":      {[]answer{agrees("a"), agrees("b"), early}, undecided},
		"it is silent":                       {[]answer{agrees("a"), agrees("b"), silent}, undecided},
		"and down for one":                   {[]answer{agrees("a", "c"), agrees("b"), silent}, undecided},
		"and down for both":                  {[]answer{agrees("a", "c"), agrees("b", "c"), silent}, stands},
		"the two miss each other instead":    {[]answer{agrees("a", "b"), agrees("b", "a"), silent}, undecided},
		"they miss a former one instead":     {[]answer{knowsAFourth(agrees("a")), knowsAFourth(agrees("b")), silent}, undecided},
		"two are silent":                     {[]answer{agrees("a", "b", "c"), silent, silent}, undecided},
	} {
		for range tt.answers { // the order does not matter
			tt.answers = append(tt.answers[1:], tt.answers[0])
			if got := verdictOf(tt.answers, "ours", replied); got != tt.want {
				t.Errorf("%s: verdict %d, want %d", name, got, tt.want)
			}
		}
	}
}

func TestMostSentinelsDecideWhoIsTheMaster(t *testing.T) {
	t.Parallel()
	for named, want := range map[string]string{",,": "old", "new,old,": "old", "new,old,old": "old", "old,new,new": "new", ",,new": "new"} {
		var answers []answer
		for addr := range strings.SplitSeq(named, ",") {
			answers = append(answers, answer{leadsTo: addr})
		}
		if got := chooseMaster(answers, "old"); got != want {
			t.Errorf("%s: %s, want %s", named, got, want)
		}
	}
}

// healthy returns the reports of the machines a, b and c. a has the master.
func healthy() inspection {
	in := inspection{servers: map[string]*serverReport{
		"a:1": {offset: 50, info: fields{
			"role": "master", "connected_slaves": "2",
			"slave0": "ip=b,port=1,state=online,offset=50,lag=0", "slave1": "ip=c,port=1,state=online,offset=60,lag=1",
		}},
		"b:1": {info: fields{"slave_priority": "100"}},
		"c:1": {info: fields{"slave_priority": "100"}},
	}}
	for _, addr := range []string{"a:2", "b:2", "c:2"} {
		in.sentinels = append(in.sentinels, sentinelReport{
			addr: addr, leadsTo: "a:1", info: fields{"run_id": addr}, master: fields{"flags": "master", "quorum": "2"},
			replicas: []fields{{}, {}}, peers: []fields{{}, {}},
		})
	}
	return in
}

func TestWhatTheReserveLacks(t *testing.T) {
	t.Parallel()
	link := func(n, text string) func(inspection) {
		return func(in inspection) {
			in.servers["a:1"].info["slave"+n] = text
			if n == "2" {
				in.servers["a:1"].info["connected_slaves"] = "3"
			}
		}
	}
	for name, tt := range map[string]struct {
		change           func(inspection)
		ofThree, ofOther string // "" if it is whole
	}{
		"nothing":             {func(inspection) {}, "", ""},
		"a backup is made":    {link("2", "ip=d,port=0,state=wait_bgsave"), "", ""},
		"a third replica":     {link("2", "ip=d,port=1,state=online,offset=60"), "the number of replicas is 3", ""},
		"a replica copies":    {link("0", "ip=b,port=1,state=send_bulk"), "replica b:1 is copying the data", ""},
		"a replica is behind": {link("0", "ip=b,port=1,state=online,offset=49,lag=0"), "replica b:1 is behind", ""},
		"it has just started": {func(in inspection) { in.servers["b:1"].info["slave_priority"] = "0" }, "replica-priority is 0", ""},
		"it is preferred":     {func(in inspection) { in.servers["b:1"].info["slave_priority"] = "10" }, "10 instead of 100", ""},
		"only the master has got more memory": {func(in inspection) {
			in.servers["a:1"].info["maxmemory"], in.servers["a:1"].info["used_memory"], in.servers["b:1"].info["maxmemory"] = "9", "6", "5"
		}, "b:1 would be full", ""},
		"it has an old password": {
			func(in inspection) { in.servers["b:1"].err = refusalError("WRONGPASS invalid") }, "b:1 refuses the login", "b:1 refuses the login",
		},
		"both replicas are gone": {func(in inspection) { in.servers["a:1"].info["connected_slaves"] = "0" }, "does not follow the master", "no replica"},
		"a Sentinel is gone":     {func(in inspection) { in.sentinels[1].err = syscall.ECONNREFUSED }, "sentinel b:2 does not run", ""},
		"it rests":               {func(in inspection) { in.sentinels[1].info["sentinel_tilt"] = "1" }, "TILT", ""},
		"it is listed twice":     {func(in inspection) { in.sentinels[1].info["run_id"] = "a:2" }, "b:2 is the same as a:2", ""},
		"a link is broken":       {func(in inspection) { in.sentinels[1].peers[0]["flags"] = "s_down,sentinel" }, "does not reach both other", ""},
		"one was replaced at a new address": {
			func(in inspection) { in.sentinels[1].peers = []fields{{}, {}, {"flags": "s_down"}} }, "more than three Sentinels", "",
		},
		"two are gone": {func(in inspection) {
			in.sentinels[1].err, in.sentinels[2].err = syscall.ECONNREFUSED, syscall.ECONNREFUSED
			in.sentinels[0].peers = []fields{{"flags": "sentinel,disconnected"}, {"flags": "s_down,sentinel"}}
		}, "sentinel c:2 does not run", "too few Sentinels"},
	} {
		in := healthy()
		tt.change(in)
		for confirmed, want := range map[bool]string{true: tt.ofThree, false: tt.ofOther} {
			if r := in.reserve(confirmed); r.Whole != (want == "") || !strings.Contains(strings.Join(r.Lacks, "; "), want) {
				t.Errorf("%s, confirmed %v: lacks %q, want %q", name, confirmed, r.Lacks, want)
			}
		}
	}
}
