package machine

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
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

// soundSnapshot has 1,000 bytes, and no checksum.
var soundSnapshot = "REDIS0010" + strings.Repeat("j", 982) + "\xff" + strings.Repeat("\x00", 8)

func writeBackups(t *testing.T, h *host, age time.Duration, names ...string) {
	testkit.Check(t, os.MkdirAll(h.backupDir(), 0o700))
	for _, name := range names {
		path, made := filepath.Join(h.backupDir(), name), time.Now().Add(-age)
		testkit.Check(t, os.WriteFile(path, []byte(soundSnapshot), 0o600))
		testkit.Check(t, os.Chtimes(path, made, made))
	}
}

func nightly(day int) string { return fmt.Sprintf("kelpie-2020-01-%02d-0100.rdb", day) }

// daysOf returns the days of the nightly backups.
func daysOf(h *host) (days []string) {
	for _, path := range h.backups() {
		days = append(days, strings.Split(filepath.Base(path), "-")[3])
	}
	return days
}

func TestRedisGetsTheRoomOfOlderBackupsOnlyIfThatHelps(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		lacking int64
		seconds time.Duration
		change  func(*host)
		want    string
	}{
		"a short shortage":           {1, 59, nil, "[01 02 03 04]"},
		"one backup is enough":       {1000, 61, nil, "[02 03 04]"},
		"all but the newest are":     {3000, 61, nil, "[04]"},
		"all but the newest are not": {3001, 600, nil, "[01 02 03 04]"},
		"the newest one is damaged":  {2000, 61, func(h *host) { os.Truncate(filepath.Join(h.backupDir(), nightly(4)), 999) }, "[03 04]"},
		"so the one before it stays": {2001, 61, func(h *host) { os.Truncate(filepath.Join(h.backupDir(), nightly(4)), 999) }, "[01 02 03 04]"},
		"one is from the future":     {3001, 61, func(h *host) { writeBackups(t, h, 0, "kelpie-2999-01-31-0100.rdb") }, "[01 02 03 04 31]"},
	} {
		h := newHost(t)
		writeBackups(t, h, 0, nightly(1), nightly(2), nightly(3), nightly(4), "before-restore-2019-12-31-120000.rdb")
		if tt.change != nil {
			tt.change(h)
		}
		var short streak
		for second := range tt.seconds {
			h.tendBackups(&short, health.Disk{Size: 1 << 30, Free: 5000, Needed: 5000 + tt.lacking}, (second+1)*time.Second)
		}
		got, isTold := fmt.Sprint(daysOf(h)), h.backupFacts().Deleted != ""
		if got != tt.want || isTold == strings.HasPrefix(got, "[01") || filesIn(h.backupDir(), "before-restore-*") == nil {
			t.Errorf("%s: %s are left, want %s; the status says so: %v", name, got, tt.want, isTold)
		}
	}
}

// newSource returns a link to a real Redis with about 1 MB of data.
func newSource(t *testing.T, diskless string) *link {
	server := redistest.Dedicated(t, redistest.WithArgs("repl-diskless-sync", diskless, "repl-diskless-sync-delay", "0", "rdbcompression", "no"))
	rdb := server.Client(t)
	testkit.Check(t, rdb.Do(t.Context(), "acl", "setuser", "peer", "on", ">secret", "+sync", "+replconf").Err())
	testkit.Check(t, rdb.Set(t.Context(), "jobs", strings.Repeat("j", 1<<20), 0).Err())
	return &link{network: "tcp", addr: server.Addr(), timeout: time.Minute, login: func() login { return login{user: "peer", password: "secret"} }}
}

func TestEachOfFourteenNightsGetsABackupOnADiskForThree(t *testing.T) {
	t.Parallel()
	h, source := newHost(t), newSource(t, "yes")
	writeBackups(t, h, 0)
	room := func() int64 { return 3<<20 + 100_000 - sizeOfAll(h.backups()) }
	for day := 1; day <= 14; day++ {
		unfinished := filepath.Join(h.backupDir(), ".unfinished")
		testkit.Check(t, h.fetchBackup(t.Context(), source, unfinished, room))
		testkit.Must(aof.CheckSnapshot(unfinished))
		testkit.Check(t, os.Rename(unfinished, filepath.Join(h.backupDir(), nightly(day))))
		if got := len(h.backups()); got != min(day, 3) {
			t.Fatalf("after night %d: %q", day, daysOf(h))
		}
	}
	if got := fmt.Sprint(daysOf(h)); got != "[12 13 14]" {
		t.Errorf("%s are left", got)
	}
}

func TestABackupThatCannotBeMadeCostsNoOther(t *testing.T) {
	t.Parallel()
	h, source := newHost(t), newSource(t, "no")
	writeBackups(t, h, 0, nightly(1), nightly(2))
	path := filepath.Join(h.backupDir(), ".unfinished")
	err := h.fetchBackup(t.Context(), source, path, func() int64 { return 500_000 })
	if size, _ := errors.AsType[noRoomError](err); size < 1<<20 || sizeOf(path) > 0 {
		t.Errorf("without room: %v, and %d bytes", err, sizeOf(path))
	}
	source.login = func() login { return login{user: "peer", password: "wrong"} }
	if err := h.fetchBackup(t.Context(), source, path, func() int64 { return -500 }); !strings.Contains(fmt.Sprint(err), "WRONGPASS") {
		t.Errorf("without a source: %v", err)
	}
	if len(h.backups()) != 2 {
		t.Errorf("%q are left", daysOf(h))
	}
}

func TestASnapshotEndsAtItsMarkInAnyPieces(t *testing.T) {
	t.Parallel()
	const mark, data = "0123456789", "REDIS 012 0123456 jobs 0"
	for _, pieces := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader, iotest.DataErrReader} {
		var got strings.Builder
		err := netio.CopyUntil(&got, bufio.NewReaderSize(pieces(strings.NewReader(data+mark)), 16), []byte(mark))
		if err != nil || got.String() != data {
			t.Errorf("%q, %v", got.String(), err)
		}
		if netio.CopyUntil(io.Discard, bufio.NewReaderSize(pieces(strings.NewReader(data+mark[:9])), 16), []byte(mark)) == nil {
			t.Error("a snapshot without its end was accepted")
		}
	}
}

// syncCounter notes the most bytes that a sync has had to write.
type syncCounter struct{ unsynced, most int }

func (c *syncCounter) Write(p []byte) (int, error) {
	c.unsynced += len(p)
	c.most = max(c.most, c.unsynced)
	return len(p), nil
}

func (c *syncCounter) Sync() error {
	c.unsynced = 0
	return nil
}

func TestASnapshotIsSyncedInSmallPieces(t *testing.T) {
	t.Parallel()
	var c syncCounter
	g := &gentleFile{file: &c, room: 1 << 30}
	for range 200 {
		testkit.Must(g.Write(make([]byte, 64<<10)))
	}
	if c.most != syncEvery {
		t.Errorf("one sync had %d bytes", c.most)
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
