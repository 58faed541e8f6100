package machine

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func newHost(t *testing.T) *host {
	return &host{stderr: t.Output(), etc: t.TempDir(), data: t.TempDir(), run: t.TempDir(), self: "a", all: []string{"a", "b", "c"}, others: []string{"b", "c"}}
}

// sets returns the writes with the numbers from to to.
func sets(from, to int) (text string) {
	for n := from; n <= to; n++ {
		text += fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$3\r\n%03d\r\n", n)
	}
	return text
}

func writeData(t *testing.T, dir, writes string) string {
	testkit.Check(t, os.MkdirAll(dir, 0o700))
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "appendonly.aof.manifest"), []byte("file 1.aof seq 1 type i\n"), 0o600))
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "1.aof"), []byte(writes), 0o600))
	return dir
}

// newBoot boots machine a with real files. The Sentinels name a master, which serves unless it is a.
func newBoot(t *testing.T, writes, follows, named string) *boot {
	h := newHost(t)
	if writes != "" {
		writeData(t, h.aofDir(), writes)
	}
	testkit.Check(t, h.setMaster(follows))
	testkit.Check(t, h.writeSentinelConf(follows))
	b := &boot{host: h, copy: aof.Read(h.aofDir()), failoverUntil: uptime() + time.Hour}
	b.survey = survey{map[string]view{}, map[string]post{}, map[string]post{}}
	for _, m := range h.all {
		b.survey.views[m] = view{master: named}
	}
	for _, m := range h.others {
		b.infos = append(b.infos, fields{"role": map[bool]string{true: "master", false: "slave"}[m == named], "slave_priority": "0"})
	}
	return b
}

// answer posts the copy of a replica, which has searched for the tail of this machine.
func (b *boot) answer(t *testing.T, address, writes string) {
	b.survey.keepers[address] = post{Copy: aof.Read(writeData(t, t.TempDir(), writes), b.copy.Tail)}
}

// outcome takes steps until the files have been searched.
func (b *boot) outcome(t *testing.T) string {
	waits := testkit.Must(b.step())
	if waits == health.WaitsCopies || b.lastingWait != "" {
		waits = testkit.Must(b.step())
	}
	starts := "follows " + strings.TrimSuffix(setting(b.redisConf(), "replicaof"), " 6379")
	if b.wasMaster() {
		starts = "serves"
	}
	kept := ""
	if dirs := filesIn(b.data, keptPattern); len(dirs) == 1 && sizeOf(filepath.Join(dirs[0], "1.aof")) > 0 {
		kept = ", keeps a copy"
	}
	return cmp.Or(string(waits), starts) + kept
}

func TestRulesOneToFour(t *testing.T) {
	t.Parallel()
	const damaged = "text"
	for name, tt := range map[string]struct {
		writes, follows, named string
		change                 func(*boot)
		want                   string
	}{
		"a replica needs nobody":               {sets(1, 20), "b", "", nil, "follows b"},
		"an empty master waits":                {"", "a", "a", nil, "empty"},
		"until another is named":               {"", "a", "c", nil, "follows c"},
		"by both other Sentinels":              {"", "a", "c", func(b *boot) { delete(b.survey.views, "b") }, "empty"},
		"a master needs two Sentinels":         {sets(1, 20), "a", "a", func(b *boot) { b.survey.views = map[string]view{"a": {master: "a"}} }, "sentinels"},
		"the higher epoch counts":              {sets(1, 20), "a", "a", func(b *boot) { b.survey.views["c"] = view{master: "b", epoch: 1} }, "follows b"},
		"it gives a failover time":             {sets(1, 20), "a", "a", func(b *boot) { b.infos[0]["slave_priority"] = "100" }, "sentinels"},
		"but not for ever":                     {sets(1, 20), "a", "a", func(b *boot) { b.infos[0], b.failoverUntil = nil, 0 }, "copies"},
		"a new master needs nobody":            {sets(1, 20), "a", "", func(b *boot) { b.markFirstStart() }, "serves"},
		"but only once":                        {sets(1, 20), "a", "", func(b *boot) { b.markFirstStart(); b.endFirstStart() }, "sentinels"},
		"and only with its first files":        {sets(1, 20), "a", "", func(b *boot) { b.markFirstStart(); writeData(t, b.aofDir(), sets(1, 9)) }, "sentinels"},
		"a lost sentinel.conf grants nothing":  {sets(1, 20), "a", "", func(b *boot) { os.Remove(b.sentinelConf()) }, "sentinels"},
		"nor does a lost redis.conf":           {sets(1, 20), "b", "", func(b *boot) { os.Remove(b.redisConf()) }, "role"},
		"a damaged master waits":               {damaged, "a", "a", nil, "damaged"},
		"a damaged replica waits":              {damaged, "b", "b", func(b *boot) { b.infos[0] = nil }, "damaged"},
		"until a master serves":                {damaged, "b", "c", nil, "follows c, keeps a copy"},
		"a disk that cannot be written":        {sets(1, 20), "b", "b", func(b *boot) { b.data = filepath.Join(b.data, "missing") }, "disk"},
		"a replica without room rests":         {sets(1, 20), "b", "b", func(b *boot) { b.infos[0]["used_memory"], b.infos[1]["master_link_status"] = fmt.Sprint(1<<60), "up" }, "room"},
		"also after a copy reached no file":    {sets(1, 20), "b", "b", func(b *boot) { b.writeNote(noteRest, noteLine("")) }, "room"},
		"then it tries, whatever the estimate": {sets(1, 20), "b", "b", func(b *boot) { b.writeNote(noteRest, noteLine("")); b.restsSince = uptime() - restFor }, "follows b"},
	} {
		b := newBoot(t, tt.writes, tt.follows, tt.named)
		if tt.change != nil {
			tt.change(b)
		}
		if got := b.outcome(t); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

func TestRuleFive(t *testing.T) {
	t.Parallel()
	same, less, more, apart := sets(100, 140), sets(100, 120), sets(100, 141), sets(1, 30)
	for name, tt := range map[string]struct {
		b, c      string // "" gives no answer
		now, late string
	}{
		"no replica has more":            {same, less, "serves", "serves"},
		"one has":                        {less, more, "behind", "behind"},
		"one has, and one is away":       {more, "", "behind", "behind"},
		"the other may have more":        {less, "", "copies", "serves"},
		"nobody answers":                 {"", "", "copies", "serves"},
		"the bad disk is a replica's":    {same, "text", "serves", "serves"},
		"one cannot be compared":         {same, apart, "copies, keeps a copy", "serves, keeps a copy"},
		"neither can, so nobody guesses": {apart, apart, "doubt, keeps a copy", "doubt, keeps a copy"},
	} {
		b := newBoot(t, same, "a", "a")
		for address, writes := range map[string]string{"b": tt.b, "c": tt.c} {
			if writes != "" {
				b.answer(t, address, writes)
			}
		}
		now := b.outcome(t)
		b.comparing.length = waitForCopies
		if tt.now != "serves" {
			clear(b.survey.keepers) // an answer that stops the master still counts
		}
		if late := b.outcome(t); now != tt.now || late != tt.late {
			t.Errorf("%s: %s, and after a minute %s; want %s and %s", name, now, late, tt.now, tt.late)
		}
	}
}

func TestTheMasterWaitsLongerForAKeeperThatReads(t *testing.T) {
	t.Parallel()
	own, replicas := &aof.Copy{Tail: "1"}, map[string]post{"b": {Copy: &aof.Copy{Tail: "1"}}, "c": {Reading: true}}
	if early, late := judge(own, replicas, 0, 2*waitForCopies), judge(own, replicas, 0, waitForReader); early.waits == "" || fmt.Sprint(late) != "{ [c]}" {
		t.Errorf("%v, and then %v", early, late)
	}
}

func TestAReplicaThatCameTooLateKeepsItsFiles(t *testing.T) {
	t.Parallel()
	master := newBoot(t, sets(1, 20), "a", "a")
	master.comparing.length = waitForCopies
	master.outcome(t)
	started := master.readUnproven()["b"]
	for writes, want := range map[string]string{sets(1, 25): "follows b, keeps a copy", sets(1, 20): "follows b"} {
		late := newBoot(t, writes, "b", "b")
		late.survey.keepers["b"] = post{Unproven: unproven{"a": started}}
		if got := late.outcome(t); got != want {
			t.Errorf("with %d bytes: %s, want %s", len(writes), got, want)
		}
	}
}

func TestTheRankOfAReplica(t *testing.T) {
	t.Parallel()
	short, long := &aof.Copy{Tail: "1"}, &aof.Copy{Tail: "2", After: map[aof.Tail]int64{"1": 3}}
	for name, tt := range map[string]struct {
		own         *aof.Copy
		other       post
		first, then health.Rank
	}{
		"it has more":             {long, post{Copy: short}, health.Newest, health.Newest},
		"the same":                {short, post{Copy: short}, health.Newest, health.Newest},
		"less":                    {short, post{Copy: long}, health.Outdated, health.Outdated},
		"the other still reads":   {long, post{Reading: true}, 0, 0},
		"it has not searched yet": {short, post{Copy: &aof.Copy{Tail: "2"}}, 0, 0},
		"the other is away":       {long, post{}, 0, health.Readable},
		"the other is damaged":    {long, post{Copy: &aof.Copy{Tail: "1", Damage: "cut"}}, 0, health.Readable},
		"the other is empty":      {long, post{Copy: &aof.Copy{Empty: true}}, 0, health.Readable},
		"it is empty":             {&aof.Copy{Empty: true}, post{Copy: &aof.Copy{Empty: true}}, 0, 0},
	} {
		if first, then := rank(tt.own, tt.other, 0, 0), rank(tt.own, tt.other, 0, waitForOther); first != tt.first || then != tt.then {
			t.Errorf("%s: %v and then %v, want %v and %v", name, first, then, tt.first, tt.then)
		}
	}
}

func TestABootReleasesTheBrake(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	testkit.Check(t, writeFile(h.redisConf(), "maxmemory 1000001\nport 6379\n"))
	testkit.Check(t, writeFile(h.savedMaxmemory(), "4294967296"))
	testkit.Check(t, h.releaseInConf())
	if got := readText(h.redisConf()); got != "port 6379\nmaxmemory 4294967296" {
		t.Errorf("redis.conf has %q", got)
	}
}

func TestANewRedisFitsItsMachine(t *testing.T) {
	t.Parallel()
	for in, want := range map[[2]int64]string{{1000, 0}: "400mb 100mb", {64_000, 0}: "25600mb 1024mb", {64_000, 2000}: "2000mb 1024mb", {1000, 2000}: "400mb 100mb"} {
		if words := strings.Fields(memorySettings(in[0], in[1])); words[1]+" "+words[4] != want {
			t.Errorf("memory and limit %v: %q, want %s", in, words, want)
		}
	}
}

func TestADamagedRedisConfIsKeptAndItsMemoryLimitStays(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	testkit.Check(t, writeFile(h.redisConf(), "port 6379\ntimeout 3"))
	testkit.Check(t, writeFile(h.savedMaxmemory(), "4294967296"))
	testkit.Check(t, h.setMaster("b"))
	if !h.hasRedisConf() || setting(h.redisConf(), "maxmemory") != "4294967296" || setting(h.redisConf()+".damaged", "timeout") != "3" {
		t.Errorf("redis.conf has %q", readText(h.redisConf()))
	}
	testkit.Check(t, writeFile(h.savedMaxmemory(), "42949"))
	if got := h.operatorsMaxmemory(); !strings.HasSuffix(got, "mb") {
		t.Errorf("a cut file gives the limit %s", got)
	}
}
