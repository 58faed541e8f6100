package aof

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func command(words ...string) string {
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, w := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(w), w)
	}
	return text
}

// sets returns the writes with the numbers from to to.
func sets(from, to int) (text string) {
	for n := from; n <= to; n++ {
		text += command("SET", "key", fmt.Sprint(n))
	}
	return text
}

func stamp(epoch, file, size int64) string {
	return command("HSET", "kelpie:{cluster}:machines", StampField, Stamp{epoch, End{file, size}}.String())
}

// folder has the snapshot of testdata, which Redis 7.0 wrote, and these increments.
func folder(t *testing.T, increments ...string) string {
	dir, manifest := t.TempDir(), "file base.rdb seq 1 type b\n"
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "base.rdb"), testkit.Must(os.ReadFile("testdata/base.rdb")), 0o600))
	for i, text := range increments {
		manifest += fmt.Sprintf("file %d.aof seq %[1]d type i startoffset 0\n", i+1) // as in Redis 8
		testkit.Check(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i+1, ".aof")), []byte(text), 0o600))
	}
	testkit.Check(t, os.WriteFile(filepath.Join(dir, manifestName), []byte(manifest), 0o600))
	return dir
}

func TestAFileMayEndAtAnyByte(t *testing.T) {
	t.Parallel()
	first := command("SELECT", "0") + "#TS:17\r\n" + sets(1, tailLength)
	second := command("MULTI") + sets(20, 20) + command("SET", "zeros", "\x00\x00\r\n\x00") + command("EXEC")
	dir := folder(t, "")
	path := filepath.Join(dir, "1.aof")
	for size := len(first); size <= len(first+second); size++ {
		for _, nulls := range []int{0, 70_000} {
			testkit.Check(t, os.WriteFile(path, append([]byte((first + second)[:size]), make([]byte, nulls)...), 0o600))
			want := first
			if size == len(first+second) {
				want = first + second
			}
			c := Read(dir)
			testkit.Must(c.CutTornEnd())
			if got := string(testkit.Must(os.ReadFile(path))); c.Damage != "" || got != want || c.Tail != Read(dir).Tail {
				t.Fatalf("%d bytes and %d null bytes: %+v, and %q is left", size, nulls, c, got)
			}
		}
	}
}

func TestDamageIsFoundAndNeverCut(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		file string
		harm func([]byte) []byte
		want string
	}{
		"null bytes in the middle":     {"2.aof", func(b []byte) []byte { clear(b[100:200]); return b }, "2.aof after byte"},
		"a wrong length":               {"2.aof", func(b []byte) []byte { return bytes.Replace(b, []byte("$3"), []byte("$4"), 1) }, "no command"},
		"other text at the end":        {"2.aof", func(b []byte) []byte { return append(b, "text"...) }, "no command"},
		"an earlier file is cut":       {"1.aof", func(b []byte) []byte { return b[:len(b)-3] }, "not the last file"},
		"one bit of the snapshot":      {"base.rdb", func(b []byte) []byte { b[len(b)/2] ^= 1; return b }, "wrong checksum"},
		"the snapshot ends in zeros":   {"base.rdb", func(b []byte) []byte { clear(b[len(b)-20:]); return b }, "lost its end"},
		"the snapshot is empty":        {"base.rdb", func([]byte) []byte { return nil }, "lost its end"},
		"the manifest is empty":        {manifestName, func([]byte) []byte { return nil }, "lists no file"},
		"the manifest is cut":          {manifestName, func(b []byte) []byte { return b[:len(b)-5] }, "cannot be parsed"},
		"the manifest names a further": {manifestName, func(b []byte) []byte { return append(b, "file 3.aof seq 3 type i\n"...) }, "no such file"},
	} {
		dir := folder(t, sets(1, 20), sets(21, 40))
		path := filepath.Join(dir, tt.file)
		testkit.Check(t, os.WriteFile(path, tt.harm(testkit.Must(os.ReadFile(path))), 0o600))
		c := Read(dir)
		if cut, _ := c.CutTornEnd(); cut || !strings.Contains(c.Damage, tt.want) {
			t.Errorf("%s: damage %q, cut %v", name, c.Damage, cut)
		}
	}
}

func TestWhichCopyIsNewer(t *testing.T) {
	t.Parallel()
	const epoch = 5
	once := command("LPOP", "wake")
	again := strings.Repeat(once, tailLength)
	for name, tt := range map[string]struct {
		replica, master string
		want            Order
	}{
		"the same writes, grouped otherwise":     {command("MULTI") + sets(1, 40) + command("EXEC"), command("SELECT", "0") + sets(1, 40), Same},
		"the master has lost one write":          {sets(1, 40), sets(1, 39), Newer},
		"the replica lags":                       {sets(1, 20), sets(1, 40), Older},
		"the master has just rewritten":          {sets(1, 40), sets(39, 40), Incomparable},
		"one file begins as the other ends":      {once + sets(1, 20), sets(1, 40) + once, Older},
		"a part of a tail is no match":           {sets(1, 40), sets(39, 70), Incomparable},
		"no write is in both":                    {sets(1, 20), sets(30, 50), Incomparable},
		"but a stamp is later":                   {stamp(epoch, 1, 1) + sets(1, 20), stamp(epoch, 1, 2) + sets(30, 50), Older},
		"or of a later master":                   {stamp(epoch-1, 9, 9) + sets(1, 20), stamp(epoch, 1, 2) + sets(30, 50), Older},
		"the master's file is from before":       {stamp(epoch, 1, 2) + sets(30, 50), stamp(epoch, 1, 1) + sets(1, 20), Newer},
		"a replaced master has gone on stamping": {stamp(epoch-1, 1, 2) + sets(30, 50), stamp(epoch-1, 1, 1) + sets(1, 20), Incomparable},
		"the master's file was longer":           {stamp(epoch, 1, 500) + sets(30, 50), "", Newer},
		"nothing says that it was":               {sets(30, 50), "", Incomparable},
		"writes that repeat show nothing":        {again + again + sets(1, 20), again, Incomparable},
	} {
		replicaDir, masterDir := folder(t, tt.replica), folder(t, tt.master)
		replica, master := Read(replicaDir, Read(masterDir).Tail), Read(masterDir, Read(replicaDir).Tail)
		master.OfMaster = true
		opposite := map[Order]Order{Older: Newer, Newer: Older, Same: Same, Incomparable: Incomparable}[tt.want]
		if got, back := replica.Compare(master, epoch), master.Compare(replica, epoch); got != tt.want || back != opposite {
			t.Errorf("%s: %v and %v, want %v", name, got, back, tt.want)
		}
	}
}

func TestCopiesWithoutAnAnswerOrWithoutData(t *testing.T) {
	t.Parallel()
	short, long, none := Read(folder(t, sets(1, 20))), Read(folder(t, sets(1, 40))), Read(filepath.Join(t.TempDir(), "missing"))
	got := []Order{short.Compare(long, 0), none.Compare(short, 0), none.Compare(none, 0)}
	if want := []Order{Pending, Older, Same}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestMemoryDoesNotGrowWithAFile(t *testing.T) {
	transaction := command("MULTI") + strings.Repeat(sets(1, 1000), 100) + command("SET", "large", strings.Repeat("x", 8<<20)) + command("EXEC")
	dir := folder(t, transaction)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	c := Read(dir, Tail(strings.Repeat("0", tailLength*digestSize)))
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; c.End.Size != int64(len(transaction)) || used > 2<<20 {
		t.Errorf("it has read %+v with %d bytes of memory", c, used)
	}
}
