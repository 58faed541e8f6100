package machine

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

const mb = 1 << 20

// healthy returns what the keeper of self sees if a is the master of b and c.
func healthy(self string) observation {
	s := observation{self: self, peers: map[string]fields{}, config: fields{}, sinceRewrite: never}
	s.survey = survey{map[string]view{}, map[string]post{}, map[string]post{}}
	s.facts.Disk = health.Disk{Size: 9000 * mb, Free: 8000 * mb, Needed: neededFor(100 * mb)}
	for _, m := range []string{"a", "b", "c"} {
		info := fields{"role": "slave", "master_host": "a", "master_link_status": "up", "slave_priority": "100"}
		if m == "a" {
			info = fields{"role": "master"}
		}
		info["aof_enabled"], info["used_memory"], info["aof_current_size"] = "1", fmt.Sprint(100*mb), fmt.Sprint(150*mb)
		s.views[m], s.keepers[m] = view{master: "a", flags: "master"}, post{Facts: s.facts}
		if m == self {
			s.own = info
		} else {
			s.others, s.peers[m] = append(s.others, m), info
		}
	}
	return s
}

func (s *observation) changePost(address string, change func(*post)) {
	p := s.keepers[address]
	change(&p)
	s.keepers[address] = p
}

func TestWhenASlowMasterGivesWay(t *testing.T) {
	t.Parallel()
	starve := func(cpu int, seenBy ...string) func(*observation) {
		return func(s *observation) {
			s.facts.Pace = health.Pace{SlowAnswers: 18, CPU: cpu}
			for _, m := range seenBy {
				s.changePost(m, func(p *post) { p.Late = map[string]int{"a": 15} })
			}
		}
	}
	for name, tt := range map[string]struct {
		change func(*observation)
		stops  bool
	}{
		"its syncs are slow":               {func(*observation) {}, true},
		"only in 14 of 20 seconds":         {func(s *observation) { s.facts.Pace.SlowSyncs = 14 }, false},
		"it rewrites":                      {func(s *observation) { s.facts.Pace.Excused = true }, false},
		"it did so 12 s ago":               {func(s *observation) { s.wasBusy = true }, false},
		"it has given way within the hour": {func(s *observation) { s.facts.GaveWay = health.SlowDisk }, false},
		"it is starved of CPU":             {starve(3, "b", "c"), true},
		"so is a replica": {func(s *observation) {
			starve(3, "b", "c")(s)
			s.changePost("b", func(p *post) { p.Pace = health.Pace{CPU: 2, CPUWait: 25} })
		}, false},
		"it runs long scripts":                   {starve(90, "b", "c"), false},
		"it runs them beside a busy core":        {starve(20, "b", "c"), false},
		"only its keeper and one other think so": {starve(3, "b"), false},
		"a replica is slow too":                  {func(s *observation) { s.changePost("b", func(p *post) { p.Pace.SlowishSyncs = 6 }) }, false},
		"a replica is starved":                   {func(s *observation) { s.changePost("c", func(p *post) { p.Pace.SlowAnswers = 6 }) }, false},
		"a replica has no file yet":              {func(s *observation) { s.changePost("c", func(p *post) { p.Stale = true }) }, false},
		"a replica lacks a right":                {func(s *observation) { s.changePost("c", func(p *post) { p.Lacks = []string{"hset"} }) }, false},
		"a replica has no keeper":                {func(s *observation) { delete(s.keepers, "b") }, false},
		"a replica is down":                      {func(s *observation) { delete(s.peers, "b") }, false},
		"a replica has just started":             {func(s *observation) { s.peers["b"]["slave_priority"] = "0" }, false},
		"a Sentinel is down":                     {func(s *observation) { delete(s.views, "c") }, false},
		"a Sentinel rests":                       {func(s *observation) { s.views["c"] = view{master: "a", rests: true} }, false},
		"a Sentinel is blind":                    {func(s *observation) { s.views["c"] = view{master: "a", isBlind: true} }, false},
	} {
		s := healthy("a")
		s.facts.Pace.SlowSyncs = 15
		tt.change(&s)
		if got := s.stopsRedis(); (got == stopSlow) != tt.stops {
			t.Errorf("%s: stops because %q", name, got)
		}
	}
}

func TestASentinelInTiltModeIsRestartedIfTheMasterIsGone(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*observation)
		stops  bool
	}{
		"the master is gone":                 {func(*observation) {}, true},
		"the Sentinel is not in TILT mode":   {func(s *observation) { s.views["b"] = view{master: "a", flags: "master"} }, false},
		"the Sentinel has marked the master": {func(s *observation) { s.views["b"] = view{master: "a", flags: "s_down,master", rests: true} }, false},
		"the Sentinel names its own machine": {func(s *observation) { s.views["b"] = view{master: "b", flags: "master", rests: true} }, false},
		"the master answers the keeper":      {func(s *observation) { s.peers["a"] = fields{"role": "master"} }, false},
		"the replica still has its link":     {func(s *observation) { s.own["master_link_status"] = "up" }, false},
		"the replica does not answer":        {func(s *observation) { s.own = nil }, false},
	} {
		s := healthy("b")
		s.views["b"] = view{master: "a", flags: "master,disconnected", rests: true}
		s.own["master_link_status"] = "down"
		delete(s.peers, "a")
		tt.change(&s)
		if why := s.stopsSentinel(); (why != "") != tt.stops {
			t.Errorf("%s: stops because %q", name, why)
		}
	}
}

func TestOtherReasonsToStopRedis(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*observation)
		want   stopReason
	}{
		"a slow replica stays":         {func(s *observation) { s.facts.Pace.SlowSyncs = 20 }, ""},
		"the first rewrite has failed": {func(s *observation) { s.dump, s.own["aof_last_bgrewrite_status"] = notRewritten, "err" }, stopNoFile},
		"it still runs":                {func(s *observation) { s.dump, s.own["aof_rewrite_in_progress"] = notRewritten, "1" }, ""},
		"only an earlier one has failed": {func(s *observation) {
			s.dump, s.own["aof_last_bgrewrite_status"], s.own["aof_rewrite_in_progress"] = notRewritten, "err", "1"
		}, ""},
		"a later one, beside an old dump": {func(s *observation) { s.dump, s.own["aof_last_bgrewrite_status"] = leftOver, "err" }, ""},
		"it was replaced 16 s ago":        {func(s *observation) { s.wrongRoleFor = 16 * time.Second }, stopReplaced},
		"its copies fail on a short disk": {func(s *observation) { s.facts.Copies, s.facts.Disk.Free = 4, mb }, stopNoRoom},
		"one copy takes long":             {func(s *observation) { s.facts.Copies, s.facts.Disk.Free = 1, mb }, ""},
		"the Sentinels still have time":   {func(s *observation) { s.wrongRoleFor = 10 * time.Second }, ""},
	} {
		s := healthy("b")
		tt.change(&s)
		if got := s.stopsRedis(); got != tt.want {
			t.Errorf("%s: stops because %q, want %q", name, got, tt.want)
		}
	}
}

func TestAMasterIsReplacedOnlyByOneThatServes(t *testing.T) {
	t.Parallel()
	s := healthy("b")
	s.own = fields{"role": "master"}
	if !s.isReplaced() {
		t.Error("both others name a, which serves")
	}
	s.peers["a"]["loading"] = "1"
	if s.isReplaced() || healthy("a").isReplaced() {
		t.Error("a master that loads replaces none, and none replaces itself")
	}
}

func TestTheBrake(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		self          string
		freeMB        [3]int64 // its own first; 0 is unknown
		braking, want bool
	}{
		"two disks are nearly full":       {"a", [3]int64{8000, 200, 200}, false, true},
		"only the master's is":            {"a", [3]int64{10, 8000, 8000}, false, false},
		"all are only short":              {"a", [3]int64{300, 300, 300}, false, false},
		"then it stays, if it is on":      {"a", [3]int64{300, 300, 300}, true, true},
		"two have room again":             {"a", [3]int64{300, 330, 330}, true, false},
		"the other keepers are gone":      {"a", [3]int64{200, 0, 0}, true, false},
		"the master has become a replica": {"b", [3]int64{200, 200, 200}, true, false},
	} {
		s := healthy(tt.self)
		s.facts.Braking, s.facts.Disk.Free = tt.braking, tt.freeMB[0]*mb
		for i, m := range s.others {
			s.changePost(m, func(p *post) { p.Disk.Free = tt.freeMB[i+1] * mb })
			if tt.freeMB[i+1] == 0 {
				delete(s.keepers, m)
			}
		}
		if got := s.brakes(); got != tt.want {
			t.Errorf("%s: brakes %v", name, got)
		}
	}
}

func TestWhenTheKeeperRewrites(t *testing.T) {
	t.Parallel()
	purged := func(s *observation) { s.facts.Disk.Free, s.own["used_memory"] = 200*mb, fmt.Sprint(mb) }
	failed := func(s *observation) { s.own["aof_last_bgrewrite_status"] = "err" }
	for name, tt := range map[string]struct {
		change func(*observation)
		want   bool
	}{
		"all is well":                {func(*observation) {}, false},
		"the disk is short":          {func(s *observation) { s.facts.Disk.Free = 200 * mb }, false},
		"and the jobs were purged":   {purged, true},
		"it has just asked":          {func(s *observation) { purged(s); s.sinceRewrite = time.Second }, false},
		"the last one has failed":    {failed, true},
		"and there is still no room": {func(s *observation) { failed(s); s.facts.Disk.Free = 100 * mb }, false},
	} {
		s := healthy("b")
		tt.change(&s)
		if got := s.rewrites(); got != tt.want {
			t.Errorf("%s: rewrites %v", name, got)
		}
	}
	if large, small := rewriteLimit(300*mb), rewriteLimit(50*mb); large != 236*mb || small != 25*mb {
		t.Errorf("a rewrite may write %d of 300 MB, and %d of 50", large/mb, small/mb)
	}
}

func TestTheKeeperLeavesSettingsThatWork(t *testing.T) {
	t.Parallel()
	for want, config := range map[string][3]string{
		"[repl-diskless-sync-delay 1 shutdown-timeout 1 latency-monitor-threshold 10]": {"0", "10", "0"},
		"[latency-monitor-threshold 10]":                                               {"5", "3", "500"},
		"[]":                                                                           {"1", "1", "10"},
	} {
		s := observation{config: fields{"repl-diskless-sync-delay": config[0], "shutdown-timeout": config[1], "latency-monitor-threshold": config[2]}}
		if got := fmt.Sprint(s.missingSettings()); got != want {
			t.Errorf("%v: sets %s, want %s", config, got, want)
		}
	}
}

func TestTheKeeperLowersOnlyTheDefaultSizeOfUnindexedHashes(t *testing.T) {
	t.Parallel()
	for size, want := range map[string]string{"512": "[hash-max-listpack-entries 32]", "32": "[]", "256": "[]"} {
		s := observation{config: fields{"hash-max-listpack-entries": size}}
		if got := fmt.Sprint(s.missingSettings()); got != want {
			t.Errorf("%s: sets %s, want %s", size, got, want)
		}
	}
}

func TestAReplicaReadsAndOffersItsCopyOnlyWhenNeeded(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		priority      string
		waits         health.Wait
		rank          health.Rank
		reads, offers bool
	}{
		"an ordinary failover":        {"100", health.WaitsSentinels, health.Newest, false, false},
		"the master is still away":    {"0", "", health.Newest, true, false},
		"it compares":                 {"100", health.WaitsCopies, health.Newest, true, false},
		"it is behind":                {"0", health.WaitsBehind, health.Newest, true, true},
		"it is damaged":               {"0", health.WaitsDamaged, health.Newest, true, true},
		"the other replica is silent": {"0", health.WaitsDamaged, health.Readable, true, false},
		"the other replica has more":  {"0", health.WaitsBehind, health.Outdated, true, false},
		"the operator must decide":    {"0", health.WaitsDoubt, health.Newest, true, false},
	} {
		s := healthy("b")
		delete(s.peers, "a")
		s.own["master_link_status"], s.own["slave_priority"], s.peers["c"]["slave_priority"] = "down", tt.priority, tt.priority
		s.boots["a"], s.facts.Successor = post{Facts: health.Facts{Waits: tt.waits}}, tt.rank
		if s.readsCopy() != tt.reads || s.offersItself() != tt.offers {
			t.Errorf("%s: reads %v, offers %v", name, s.readsCopy(), s.offersItself())
		}
	}
}

func TestOneKeeperStoresTheFacts(t *testing.T) {
	t.Parallel()
	for gone, want := range map[string]string{"": "a", "a": "b", "b": "a"} {
		for _, self := range []string{"a", "b", "c"} {
			s := healthy(self)
			delete(s.keepers, gone)
			if self != gone && s.storesFacts() != (self == want) {
				t.Errorf("without the keeper of %q, %s stores: %v", gone, self, s.storesFacts())
			}
		}
	}
}

func TestWhenAnElectionIsHurried(t *testing.T) {
	t.Parallel()
	for change, want := range map[[2]string]bool{
		{"", ""}: true, {"slave_repl_offset", "6"}: false, {"master_link_status", "up"}: false, {"slave_priority", "0"}: false, {"master_host", "c"}: false,
	} {
		replica := func() fields {
			return fields{"master_host": "a", "master_link_status": "down", "slave_priority": "100", "slave_repl_offset": "7"}
		}
		changed := replica()
		changed[change[0]] = change[1]
		if got := eitherMayWin("a", []fields{replica(), changed}); got != want {
			t.Errorf("with %v: %v", change, got)
		}
	}
	calm := view{master: "a", flags: "master,disconnected"}
	for other, want := range map[view]bool{
		calm: true, {}: false, {master: "b"}: false, {master: "a", flags: "s_down,master"}: false, {master: "a", flags: "master,failover_in_progress"}: false,
	} {
		if got := nobodyHasBegun("a", calm, other); got != want {
			t.Errorf("with %+v: %v", other, got)
		}
	}
}
