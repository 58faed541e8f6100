package doctor

import (
	"context"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/basics/release"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

var sound = store.Server{Engine: "redis", Version: "7.0.15", Role: "master", AOF: true, Fsync: "everysec", Eviction: "noeviction", Replay: "OK"}

func changed(change func(*store.Server)) store.Server {
	s := sound
	change(&s)
	return s
}

func someNodes(change func(nodes []nodestore.NodeInfo)) []nodestore.NodeInfo {
	var nodes []nodestore.NodeInfo
	for _, name := range []string{"n1", "n2"} {
		nodes = append(nodes, nodestore.NodeInfo{Name: name, Version: "v1", Gossip: "10.0.0.1:7946", Members: []string{"n1", "n2"}, Since: time.Now().Add(-time.Hour)})
	}
	nodes[0].Sweeper = true
	if change != nil {
		change(nodes)
	}
	return nodes
}

// The wanted findings are written as "status: part of the text".
func TestTheDoctorsJudgement(t *testing.T) {
	t.Parallel()
	open, closed := probe{answered: pings}, probe{missed: pings}
	peers := []nodestore.NodeInfo{{Name: "n1", Gossip: "10.0.0.1:7946"}, {Name: "n2", Gossip: "10.0.0.2:7947"}}
	for name, tt := range map[string]struct {
		found []finding
		want  []string
	}{
		"an AOF that is written each second may lose two": {judgePersistence(sound, nil), []string{"ok: may lose 2 s"}},
		"an AOF that is never synced":                     {judgePersistence(changed(func(s *store.Server) { s.Fsync = "no" }), nil), []string{"warning: appendfsync no"}},
		"a default user without rights":                   {judgePersistence(changed(func(s *store.Server) { s.Replay = "no permissions" }), nil), []string{"ok: AOF", "error: may drop all jobs"}},
		"rights that cannot be seen":                      {judgePersistence(changed(func(s *store.Server) { s.Replay = "" }), nil), []string{"ok: AOF", "warning: cannot be seen"}},
		"an AOF on a Redis that hides its settings":       {judgePersistence(changed(func(s *store.Server) { s.Fsync, s.Replay = "", "" }), nil), []string{"warning: appendfsync cannot be seen"}},
		"a full disk": {judgePersistence(sound, map[string]string{"aof_last_write_status": "err", "rdb_last_bgsave_status": "ok"}),
			[]string{"ok: AOF", "error: last write to the AOF failed"}},
		"nothing is kept":    {judgePersistence(changed(func(s *store.Server) { s.AOF = false }), nil), []string{"error: loses all jobs"}},
		"no right to CONFIG": {judgePersistence(changed(func(s *store.Server) { s.AOF, s.NoConfig = false, true }), nil), []string{"warning: whether Redis takes snapshots cannot be seen"}},
		"an embedded store":  {judgePersistence(store.Server{Engine: "miniredis"}, nil), []string{"error: keeps nothing"}},

		"room is left":       {judgeMemory(changed(func(s *store.Server) { s.MaxBytes = 100 << 20 }), map[string]string{"used_memory": "10485760"}, false, false), []string{"ok: 10 MiB used, 10 % of maxmemory"}},
		"it is nearly full":  {judgeMemory(sound, map[string]string{"used_memory": "85", "total_system_memory": "100"}, false, false), []string{"warning: 85 % of the memory of its machine"}},
		"it is full":         {judgeMemory(changed(func(s *store.Server) { s.MaxBytes = 100 }), map[string]string{"used_memory": "101"}, false, false), []string{"error: takes no new jobs: 101 B used, 101 %"}},
		"writes are refused": {judgeMemory(changed(func(s *store.Server) { s.MaxBytes = 1000 }), map[string]string{"used_memory": "999"}, true, false), []string{"error: takes no new jobs"}},
		"it evicts the lock": {judgeMemory(changed(func(s *store.Server) { s.Eviction = "volatile-lru" }), nil, false, false), []string{"warning: deletes history", "warning: does not tell its limit"}},
		"it evicts":          {judgeMemory(changed(func(s *store.Server) { s.Eviction = "allkeys-lru" }), nil, false, false), []string{"error: nodes refuse to start", "warning: does not tell its limit"}},
		"it evicts, as told": {judgeMemory(changed(func(s *store.Server) { s.Eviction = "allkeys-lru" }), nil, false, true), []string{"warning: allkeys-lru", "warning: does not tell its limit"}},
		"it has evicted":     {judgeMemory(sound, map[string]string{"evicted_keys": "1200"}, false, false), []string{"error: deleted 1,200 keys", "warning: does not tell its limit"}},

		"no replica":                    {[]finding{judgeReplication(0, 0, nil)}, []string{"ok: without replicas"}},
		"a replica that copies":         {[]finding{judgeReplication(1, 0, map[string]string{"slave0": "ip=10.0.0.2,state=send_bulk"})}, []string{"warning: online: 0 of 1"}},
		"replicas without CONFIG":       {[]finding{judgeReplication(1, -1, map[string]string{"slave0": "state=online"})}, []string{"ok: a failover may lose the last jobs"}},
		"INFO shows that one is needed": {[]finding{judgeReplication(1, -1, map[string]string{"slave0": "state=online", "min_slaves_good_slaves": "1"})}, []string{"ok: min-replicas-to-write is on"}},
		"and that none is left":         {[]finding{judgeReplication(0, -1, map[string]string{"min_slaves_good_slaves": "0"})}, []string{"error: refuses writes"}},
		"too few replicas":              {[]finding{judgeReplication(0, 1, nil)}, []string{"error: refuses writes"}},
		"replicas that are waited":      {[]finding{judgeReplication(1, 1, map[string]string{"slave0": "ip=10.0.0.2,state=online"})}, []string{"ok: min-replicas-to-write: 1"}},
		"hardly a connection left":      {judgeConnections(map[string]string{"connected_clients": "80", "maxclients": "100"}, 0), []string{"warning: 80 of 100"}},
		"too many nodes":                {judgeConnections(map[string]string{"connected_clients": "3000", "maxclients": "10000"}, neededConnections(make([]nodestore.NodeInfo, 700), false)), []string{"warning: may open 9,800"}},
		"full coverage":                 {[]finding{judgeCoverage("yes")}, []string{"warning: stops while any other"}},
		"clocks of masters":             {judgeMasterClocks([]time.Duration{0, time.Minute, -time.Minute}), []string{"warning: 2m0s apart"}},

		"a near Redis":        {[]finding{judgeLatency(200*time.Microsecond, 3*time.Millisecond)}, []string{"ok: takes 200µs, at worst 3ms"}},
		"a far one":           {[]finding{judgeLatency(20*time.Millisecond, 30*time.Millisecond)}, []string{"warning: each job pays"}},
		"one that stalls":     {[]finding{judgeLatency(time.Millisecond, time.Second)}, []string{"warning: at worst 1s"}},
		"a clock that is off": {[]finding{judgeClock(-90 * time.Second)}, []string{"warning: 1m30s apart"}},

		"no nodes": {[]finding{judgeNoNodes("prefix a, database 0", nil)}, []string{"ok: none runs yet (prefix a, database 0)"}},
		"no nodes in this database": {[]finding{judgeNoNodes("prefix a, database 0", map[string]string{"db0": "keys=1", "db10": "keys=9"})},
			[]string{"ok: none runs yet (prefix a, database 0); other databases with keys: 10"}},
		"a cluster":                    {judgeNodes(someNodes(nil), "v1"), []string{"ok: 2, version v1 on n1, n2"}},
		"a rollout":                    {judgeNodes(someNodes(func(n []nodestore.NodeInfo) { n[0].Version = "v2" }), "v1"), []string{"warning: v1 on n2; v2 on n1"}},
		"a package that nobody runs":   {judgeNodes(someNodes(nil), "v2"), []string{"warning: this program is v2"}},
		"a node that sees nobody":      {judgeNodes(someNodes(func(n []nodestore.NodeInfo) { n[1].Members = []string{"n2"} }), "v1"), []string{"warning: n2 knows 1 of 2"}},
		"one that has just started":    {judgeNodes(someNodes(func(n []nodestore.NodeInfo) { n[1].Members, n[1].Since = []string{"n2"}, time.Now() }), "v1"), []string{"ok: 2"}},
		"no sweeper":                   {judgeNodes(someNodes(func(n []nodestore.NodeInfo) { n[0].Sweeper = false }), "v1"), []string{"warning: no node is the sweeper"}},
		"all answer":                   {judgePeers(peers, []probe{open, open}, []probe{open, open}), []string{"ok: UDP: n1, n2"}},
		"UDP is blocked":               {judgePeers(peers, []probe{open, open}, []probe{open, closed}), []string{"ok: UDP: n1", "warning: n2 at 10.0.0.2:7947 answers by TCP and not by UDP"}},
		"packets get lost":             {judgePeers(peers[:1], []probe{{8, 4}}, []probe{{10, 3}}), []string{"warning: seem to get lost: 7 of 20"}},
		"a late answer":                {judgePeers(peers[:1], []probe{{10, 1}}, []probe{{10, 1}}), []string{"ok: UDP: n1"}},
		"TCP is blocked":               {judgePeers(peers[:1], []probe{closed}, []probe{open}), []string{"warning: by UDP and not by TCP"}},
		"all is blocked":               {judgePeers(peers[:1], []probe{closed}, []probe{closed}), []string{"warning: neither by TCP nor by UDP"}},
		"a port that is free":          {[]finding{judgeBind(nil, "10.0.0.1:7946", false, nil)}, []string{"ok: is free"}},
		"any port":                     {[]finding{judgeBind(nil, "10.0.0.1:0", false, nil)}, []string{"ok: any free port"}},
		"a port of a node":             {[]finding{judgeBind(syscall.EADDRINUSE, "127.0.0.1:7946", false, []nodestore.NodeInfo{{Name: "n1", Gossip: "127.0.0.1:7946"}})}, []string{"ok: n1 listens"}},
		"a port of another program":    {[]finding{judgeBind(syscall.EADDRINUSE, "127.0.0.1:7946", false, nil)}, []string{"error: in use by another program"}},
		"one that need not be it":      {[]finding{judgeBind(syscall.EADDRINUSE, "127.0.0.1:7946", true, nil)}, []string{"warning: would take the next free port"}},
		"an address of somebody else":  {[]finding{judgeBind(fmt.Errorf("listen: %w", syscall.EADDRNOTAVAIL), "10.9.9.9:7946", false, nil)}, []string{"error: not an address of this machine"}},
		"enough files":                 {[]finding{judgeFiles(65536, 100, 1, "of the unit")}, []string{"ok: of the unit is 65536"}},
		"too few files":                {[]finding{judgeFiles(1024, 1000, 1, "here")}, []string{"warning: may need 5201"}},
		"a unit that runs":             {judgeUnit("kelpie", map[string]string{"ActiveState": "active", "UnitFileState": "enabled"}), []string{"ok: kelpie is active"}},
		"a unit that has failed":       {judgeUnit("kelpie", map[string]string{"ActiveState": "failed", "UnitFileState": "disabled"}), []string{"error: has failed", "warning: does not start"}},
		"a unit that crashes at once":  {judgeUnit("kelpie", crashed("activating", "auto-restart", "40", 2*time.Second)), []string{"error: keeps crashing"}},
		"one that crashes later":       {judgeUnit("kelpie", crashed("active", "running", "3", 20*time.Second)), []string{"error: keeps crashing"}},
		"one that has crashed once":    {judgeUnit("kelpie", crashed("activating", "auto-restart", "0", time.Hour)), []string{"warning: about to restart"}},
		"one that has recovered":       {judgeUnit("kelpie", crashed("active", "running", "40", 2*time.Minute)), []string{"ok: kelpie is active"}},
		"a unit that was just changed": {judgeUnit("kelpie", map[string]string{"ActiveState": "active", "NeedDaemonReload": "yes"}), []string{"warning: not read the current version"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if len(tt.found) != len(tt.want) {
				t.Fatalf("found %+v, want %q", tt.found, tt.want)
			}
			for i, f := range tt.found {
				status, part, _ := strings.Cut(tt.want[i], ": ")
				if string(f.Status) != status || !strings.Contains(f.Found, part) || (f.Advice == "") != (f.Status == statusOK) || (f.code != 0) != (f.Status == statusError) {
					t.Errorf("found %+v, want %q", f, tt.want[i])
				}
			}
		})
	}
}

// crashed returns the properties of a unit that systemd has last started some time ago.
func crashed(state, subState, restarts string, ago time.Duration) map[string]string {
	started := sinceStart(nil) - ago
	return map[string]string{"ActiveState": state, "SubState": subState, "NRestarts": restarts, "ExecMainStartTimestampMonotonic": fmt.Sprint(started.Microseconds())}
}

func TestPeersAreNamedUpToABound(t *testing.T) {
	t.Parallel()
	if got := cli.FirstOf(strings.Fields(strings.Repeat("n ", 10))); got != "n, n, n, n, n, n, n, n and 2 more" {
		t.Errorf("got %q", got)
	}
}

func TestWhichFileSystemHoldsAFolder(t *testing.T) {
	t.Parallel()
	const mounts = "/dev/sda1 / ext4 rw 0 0\nnas:/x /var/lib nfs4 rw 0 0\ntmpfs /var/lib/kelpie tmpfs rw 0 0\n"
	for path, want := range map[string]string{"/srv/kelpie": "ext4", "/var/lib/other": "nfs4", "/var/lib/kelpie": "tmpfs", "/var/library": "ext4"} {
		if got := fileSystem(mounts, path); got != want {
			t.Errorf("%s is on %q, want %q", path, got, want)
		}
	}
}

func TestAFolderThatSystemdMakesNeedNotBeThere(t *testing.T) {
	t.Parallel()
	d := &doctor{}
	d.Config.StateDir = "/var/lib/kelpie-nowhere"
	for names, want := range map[string]status{"": statusError, "other kelpie-nowhere:link": statusOK, "kelpie-nowhere/more": statusError} {
		d.systemd = map[string]string{"User": "nobody", "StateDirectory": names}
		if found := d.checkStateDir(t.Context()); len(found) != 1 || found[0].Status != want {
			t.Errorf("StateDirectory=%s: %+v, want %s", names, found, want)
		}
	}
}

func TestWhoMayWriteToAFolder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	owner := fmt.Sprint(os.Getuid())
	for name, tt := range map[string]struct {
		mode os.FileMode
		who  user.User
		want bool
	}{
		"its owner":                 {0o700, user.User{Uid: owner}, true},
		"root":                      {0o500, user.User{Uid: "0"}, true},
		"somebody else":             {0o755, user.User{Uid: "77777", Gid: "77777"}, false},
		"everybody":                 {0o777, user.User{Uid: "77777", Gid: "77777"}, true},
		"its group, which may read": {0o750, user.User{Uid: "77777", Gid: fmt.Sprint(os.Getgid())}, false},
	} {
		if err := os.Chmod(dir, tt.mode); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(dir)
		if err != nil {
			t.Fatal(err)
		}
		if got := mayWrite(info, &tt.who); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestTheFirstErrorGivesTheCode(t *testing.T) {
	t.Parallel()
	cmd := NewDoctor()
	var out strings.Builder
	cmd.SetOut(&out)
	found := []finding{fine("a"), warn("do", "b"), bad(cli.ExitRefused, "do", "c\nd"), bad(cli.ExitFailed, "do", "e")}
	err := showFindings(cli.NewOutput(cmd, false), of("x", found...), true)
	if cli.CodeOf(err) != cli.ExitRefused || err.Error() != "2 of 4 checks found an error" {
		t.Errorf("ends with %d, %v", cli.CodeOf(err), err)
	}
	if !strings.Contains(out.String(), "\x1b[31merror  \x1b[0m  x                c d\n") {
		t.Errorf("shows %q", out.String())
	}
	if err := showFindings(cli.NewOutput(cmd, true), found[:2], false); err != nil {
		t.Errorf("without an error it ends with %v", err)
	}
}

func TestTheDoctorKeepsItsOrder(t *testing.T) {
	t.Parallel()
	d := &doctor{client: &queue.Client{}}
	var names []string
	for _, c := range d.checks() {
		names = append(names, c.name)
	}
	if slices.Index(names, "rights") != 0 || slices.Index(names, "gossip") > slices.Index(names, "unit") {
		t.Errorf("order: %q", names)
	}
	c := doctorCheck{"x", func(context.Context) []finding { return []finding{fine("a"), fine("b")} }}
	if got := c.run(t.Context()); len(got) != 2 || got[1].Check != "x" {
		t.Errorf("found %+v", got)
	}
}

func TestTheDoctorNamesAProxyThatWebhooksIgnore(t *testing.T) {
	t.Parallel()
	unit := &doctor{systemd: map[string]string{"Environment": `GOGC=50 "HTTPS_PROXY=http://127.0.0.1:3128" http_proxy=`}}
	found := judgeProxies(unit.environ())
	if len(found) != 1 || found[0].Status != statusWarning || !strings.HasSuffix(found[0].Found, "although HTTPS_PROXY is set") {
		t.Errorf("found %+v", found)
	}
	if found := judgeProxies([]string{"NO_PROXY=*", "PATH=/bin"}); found != nil {
		t.Errorf("without a proxy: %+v", found)
	}
}

func TestVersionsOfApplicationsAreNotCompared(t *testing.T) {
	t.Parallel()
	own, old := "v"+release.Number(), release.Minor-1
	for _, tt := range []struct {
		version string
		minor   int
		want    string
	}{
		{"v7.2.0", release.Minor, "2, version " + own + " on n1, n2"},
		{"(devel)", release.Minor, "2, version " + own + " on n1, n2"},
		{"v7.2.0", old, fmt.Sprintf("different versions: v1.%d on n1; %s on n2", old, own)},
		{own + "-rc1", release.Minor, fmt.Sprintf("different versions: %s on n2; %[1]s-rc1 on n1", own)},
	} {
		found := judgeNodes(someNodes(func(n []nodestore.NodeInfo) {
			n[0].Version, n[0].MinorFormat, n[1].Version, n[1].MinorFormat = tt.version, tt.minor, own, release.Minor
		}), own)
		if len(found) != 1 || !strings.Contains(found[0].Found, tt.want) {
			t.Errorf("%s with format 1.%d: found %+v, want %q", tt.version, tt.minor, found, tt.want)
		}
	}
}

func TestASilentNodeIsNotCalledTooOld(t *testing.T) {
	t.Parallel()
	found := judgeNodes(someNodes(func(n []nodestore.NodeInfo) {
		n[0].MinorFormat, n[0].HeartbeatAge, n[1].MinorFormat = release.Minor-2, time.Minute, release.Minor
	}), "v"+release.Number())
	if strings.Contains(fmt.Sprint(found), "successive releases") {
		t.Errorf("found %+v", found)
	}
}

func TestOnlyAMixOfTwoSuccessiveReleasesIsHarmless(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		behind [2]int
		want   string
	}{
		"one node is one release behind":  {[2]int{1, 0}, "it does no harm"},
		"one node is two releases behind": {[2]int{2, 0}, "n1: upgrade one release at a time"},
		"both are two releases behind":    {[2]int{2, 2}, "n1, n2: upgrade one release at a time"},
		"one is behind, and one is ahead": {[2]int{1, -1}, "n1: upgrade one release at a time"},
	} {
		found := judgeNodes(someNodes(func(n []nodestore.NodeInfo) {
			n[0].MinorFormat, n[1].MinorFormat = release.Minor-tt.behind[0], release.Minor-tt.behind[1]
		}), "v"+release.Number())
		if len(found) != 1 || found[0].Status != statusWarning || !strings.Contains(fmt.Sprint(found[0]), tt.want) {
			t.Errorf("%s: found %+v, want %q", name, found, tt.want)
		}
	}
}
