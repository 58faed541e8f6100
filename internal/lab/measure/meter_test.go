package measure

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

const infoBefore = "# CPU\r\nused_cpu_sys:1.5\r\nused_cpu_user:2.5\r\ntotal_reads_processed:100\r\nused_memory:1000\r\nlazyfree_pending_objects:3\r\n" +
	"cmdstat_evalsha:calls=10,usec=1,usec_per_call=1.00\r\ncmdstat_info:calls=5,usec=1\r\ncmdstat_hset:calls=20,usec=1\r\n"

const infoAfter = "used_cpu_sys:2.0\r\nused_cpu_user:3.0\r\ntotal_reads_processed:151\r\nused_memory:900\r\n" +
	"cmdstat_evalsha:calls=20,usec=1\r\ncmdstat_info:calls=6,usec=1\r\ncmdstat_hset:calls=40,usec=1\r\ncmdstat_del:calls=10,usec=2\r\n"

func TestWhatRedisTellsIsRead(t *testing.T) {
	t.Parallel()
	at := time.Now()
	got := parseReading(infoBefore, at)
	if want := (reading{at: at, cpu: 4, commands: 30, reads: 100, memory: 1000, pending: 3}); got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	got = parseReading("# Clients\r\nconnected_clients:1\r\n", at)
	if want := (reading{at: at, cpu: unknown, commands: unknown, reads: unknown, memory: unknown}); got != want {
		t.Errorf("what is not told is %+v, want %+v", got, want)
	}
}

func TestCostIsPerJob(t *testing.T) {
	t.Parallel()
	before, after := parseReading(infoBefore, time.Time{}), parseReading(infoAfter, time.Time{})
	silent := parseReading("", time.Time{})
	for name, tt := range map[string]struct {
		from, to reading
		jobs     int
		want     Cost
	}{
		"INFO and its read are not in it":       {before, after, 100, Cost{CPU: 1000, Commands: 0.4, Reads: 0.5}},
		"what is not told is unknown":           {silent, silent, 100, Cost{unknown, unknown, unknown}},
		"no jobs have no cost":                  {before, after, 0, Cost{unknown, unknown, unknown}},
		"a Redis that began anew costs nothing": {after, before, 100, Cost{}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := tt.from.cost(tt.to, tt.jobs); got != tt.want {
				t.Errorf("cost = %+v, want %+v", got, tt.want)
			}
		})
	}
}

func TestTheHostIsKnownByItsAddress(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		address string
		want    bool
	}{
		"loopback is this host":       {"redis://127.0.0.1:6379", true},
		"so is that of IPv6":          {"redis://[::1]:6379/2", true},
		"so is localhost":             {"rediss://user:word@localhost:6379", true},
		"so is a socket":              {"unix:///run/redis.sock", true},
		"another address is not":      {"redis://192.0.2.1:6379", false},
		"nor is a name":               {"redis://cache.example:6379", false},
		"nor is what cannot be read":  {"redis://:x:y:z", false},
		"Sentinels may be elsewhere":  {"redis+sentinel://192.0.2.1:1/m", false},
		"Sentinels of this host here": {"redis+sentinel://127.0.0.1:1/m", true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := sameHost(tt.address); got != tt.want {
				t.Errorf("sameHost(%q) = %v, want %v", tt.address, got, tt.want)
			}
		})
	}
}

func TestTheMachineIsDescribed(t *testing.T) {
	t.Parallel()
	m := ThisMachine()
	if m.OS == "" || m.Arch == "" || m.Go == "" || m.Cores < 1 || m.OS == "linux" && m.Memory < 1<<20 {
		t.Errorf("%+v", m)
	}
	if n := kilobytes("12 kB"); n != 12<<10 {
		t.Errorf("12 kB are %d bytes", n)
	}
	if n := kilobytes(""); n != 0 {
		t.Errorf("nothing is %d bytes", n)
	}
}

func TestStolenTimeIsReadFromLinux(t *testing.T) {
	t.Parallel()
	before := parseProcessors("cpu  100 10 50 800 5 0 5 30 7 0\ncpu0 1 2 3 4 5 6 7 8 9 10\n")
	after := parseProcessors("cpu  150 10 90 990 5 0 5 50 9 0\n")
	if got := after.stolenSince(before); got != 20.0/300 {
		t.Errorf("20 of 300 ticks are %v", got)
	}
	for _, text := range []string{"", "cpu 1 2", "cpu0 1 2 3 4 5 6 7 8 9 10"} {
		if p := parseProcessors(text); p != (processors{}) || after.stolenSince(after) != 0 {
			t.Errorf("%q is read as %+v", text, p)
		}
	}
}

// Redis frees a large key on another thread; until then used_memory has it.
func TestMemoryIsReadWhenAllIsFreed(t *testing.T) {
	t.Parallel()
	rdb := redistest.Dedicated(t).Client(t)
	b := newBench(Options{}.withDefaults(), rdb)
	empty, err := b.calm(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	fill := "for i = 1, 10000 do redis.call('SADD', KEYS[1], ARGV[1] .. ' member ' .. i) end return 1"
	for i := range 20 {
		if err := rdb.Eval(t.Context(), fill, []string{"large"}, i).Err(); err != nil {
			t.Fatal(err)
		}
	}
	full, err := b.calm(t.Context())
	if err != nil || full.memory < empty.memory+10<<20 {
		t.Fatalf("full: %+v, %v", full, err)
	}
	if err := rdb.Unlink(t.Context(), "large").Err(); err != nil {
		t.Fatal(err)
	}
	freed, err := b.calm(t.Context())
	if err != nil || freed.pending != 0 || freed.memory > empty.memory+1<<20 {
		t.Errorf("freed: %+v, %v, want as much as %+v", freed, err, empty)
	}
}
