package machine

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"

	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestABackupComesFromACurrentReplica(t *testing.T) {
	t.Parallel()
	master, loading := fields{"role": "master"}, fields{"role": "master", "loading": "1"}
	follows := func(address, link string) fields {
		return fields{"role": "slave", "master_host": address, "master_link_status": link}
	}
	for name, tt := range map[string]struct {
		infos  []fields
		master string
		want   int
	}{
		"its own":                    {[]fields{follows("b", "up"), master, follows("b", "up")}, "b", 0},
		"the master takes another":   {[]fields{master, follows("a", "down"), follows("a", "up")}, "a", 2},
		"no replica is current":      {[]fields{follows("b", "down"), master, {}}, "b", 1},
		"one follows an old master":  {[]fields{follows("b", "up"), master, master}, "c", 2},
		"the master loads":           {[]fields{loading, {}, {}}, "a", -1},
		"the Sentinels name nothing": {[]fields{master, follows("a", "up"), {}}, "", -1},
	} {
		if got := backupSource([]string{"a", "b", "c"}, tt.infos, tt.master); got != tt.want {
			t.Errorf("%s: %d", name, got)
		}
	}
}

func TestABackupAvoidsAServerThatAnswersSlowly(t *testing.T) {
	t.Parallel()
	servers := links{}
	for name, delay := range map[string]time.Duration{"slow": 2 * slow, "quick": 0} {
		s := miniredis.RunT(t)
		s.Server().SetPreHook(func(*server.Peer, string, ...string) bool { time.Sleep(delay); return false })
		servers[name] = &link{network: "tcp", addr: s.Addr(), timeout: askTimeout}
	}
	defer servers.close()
	testkit.Eventually(t, "the quick server comes first", func() bool { // on a busy machine, both may be slow
		return quickFirst(t.Context(), []string{"slow", "quick"}, servers)[0] == "quick"
	})
}

func writeBackups(t *testing.T, h *host, age time.Duration, names ...string) {
	testkit.Check(t, os.MkdirAll(h.backupDir(), 0o700))
	for _, name := range names {
		path, made := filepath.Join(h.backupDir(), name), time.Now().Add(-age)
		testkit.Check(t, os.WriteFile(path, nil, 0o600))
		testkit.Check(t, os.Chtimes(path, made, made))
	}
}

func TestBackupsMakeRoomForRedis(t *testing.T) {
	t.Parallel()
	for free, want := range map[int64]int{100: 3, 99: 1, 50: 1, 49: 0} {
		k := &keeper{host: newHost(t)}
		writeBackups(t, k.host, 0, "kelpie-2027-01-01-0100.rdb", "kelpie-2027-01-02-0100.rdb", "kelpie-2027-01-03-0100.rdb", "of-an-operator.rdb")
		for range 5 {
			k.tendBackups(health.Disk{Size: 1000, Free: free, Needed: 100})
		}
		left := k.backups()
		if len(left) != want || want > 0 && filepath.Base(left[want-1]) != "kelpie-2027-01-03-0100.rdb" || filesIn(k.backupDir(), "of-*") == nil {
			t.Errorf("with %d free: %q", free, left)
		}
	}
}

func TestASnapshotEndsAtItsRoom(t *testing.T) {
	h, bin := newHost(t), t.TempDir()
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	testkit.Check(t, os.WriteFile(filepath.Join(bin, "redis-cli"), []byte("#!/bin/sh\nexec head -c 100000 /dev/zero >\"$6\"\n"), 0o700))
	for room, fits := range map[int64]bool{-5: false, 50_000: false, 200_000: true} {
		path := filepath.Join(t.TempDir(), "snapshot")
		err := h.fetchSnapshot(t.Context(), "a", path, room)
		if (err == nil) != fits || !fits && err.Error() != "it would take room on the disk that Redis needs" || sizeOf(path) > max(room, 0) {
			t.Errorf("with room for %d: %d bytes, %v", room, sizeOf(path), err)
		}
	}
}

func TestTheFactsAboutBackups(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	if got := h.backupFacts(); got != (health.Backup{}) || filesIn(h.data, "backups-since") == nil {
		t.Errorf("at first: %+v", got)
	}
	writeBackups(t, h, 31*time.Hour, "kelpie-2027-01-01-0100.rdb")
	h.writeNote(noteBackup, noteLine("no room"))
	if got := h.backupFacts(); got != (health.Backup{Count: 1, Hours: 31, Error: "no room"}) {
		t.Errorf("after a failure: %+v", got)
	}
}
