package machine

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestOnlyFreshPostsOfMachinesCount(t *testing.T) {
	t.Parallel()
	var clients string
	for name, fields := range map[string]string{"fresh": "idle=1 user=admin", "secure": "idle=1 user=peer", "old": "idle=10 user=admin", "future": "idle=-5 user=admin", "forged": "idle=0 user=reader"} {
		p := post{Facts: health.Facts{Address: "a", Name: name + " and spaces"}}
		clients += fmt.Sprintf("id=1 name=%s %s\nid=2 name=kelpie/! idle=0 user=admin\n", p.clientName(), fields)
	}
	if got := parsePosts(clients); len(got) != 2 || min(got[0].Name, got[1].Name) != "fresh and spaces" || max(got[0].Name, got[1].Name) != "secure and spaces" {
		t.Errorf("got %+v", got)
	}
}

func TestUsersWhoAreLockedOut(t *testing.T) {
	t.Parallel()
	master := []string{"user default off ~* +@all", "user enqueue on #new #old ~* +get"}
	for own, want := range map[string]string{
		"user enqueue on #old ~* +get": "[]", "user enqueue on #older ~* +get": "[enqueue]", "user enqueue off #new": "[enqueue]", "user other on #new": "[enqueue]",
	} {
		if got := fmt.Sprint(lockedOut([]string{own}, master)); got != want {
			t.Errorf("%s: %s, want %s", own, got, want)
		}
	}
}

func TestThePrefixComesFromTheRightsOfTheNodes(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	shipped := string(testkit.Must(os.ReadFile("../../deploy/users.acl")))
	for users, want := range map[string]string{shipped: "kelpie", strings.ReplaceAll(shipped, "~kelpie:", "~shop.1:"): "shop.1", "user kelpie on ~* +@all": "kelpie"} {
		testkit.Check(t, os.WriteFile(filepath.Join(h.etc, "users.acl"), []byte(users), 0o600))
		if got := h.prefix(); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestCrashesCountUntilACleanStop(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writeNote(noteCrashes, fmt.Sprint(int64(uptime()-health.CrashWindow), " long ago"))
	h.noteEnd("killed", "KILL")
	h.noteEnd("exited", "1")
	if got := h.recentCrashes(); len(got) != 2 || !strings.HasSuffix(got[0], " signal KILL") || !strings.HasSuffix(got[1], " exit code 1") {
		t.Errorf("got %q", got)
	}
	h.noteEnd("exited", "0")
	if got := h.recentCrashes(); got != nil {
		t.Errorf("after a stop: %q", got)
	}
}

func TestWhatADumpMeans(t *testing.T) {
	t.Parallel()
	h, rewritten := newHost(t), time.Unix(1_000_000, 0)
	testkit.Check(t, os.MkdirAll(h.aofDir(), 0o700))
	for name, text := range map[string]string{"appendonly.aof.manifest": "file base.rdb seq 1 type b\n", "base.rdb": "", "../dump.rdb": ""} {
		testkit.Check(t, os.WriteFile(filepath.Join(h.aofDir(), name), []byte(text), 0o600))
	}
	testkit.Check(t, os.Chtimes(filepath.Join(h.aofDir(), "base.rdb"), rewritten, rewritten))
	for name, tt := range map[string]struct {
		later time.Duration
		info  fields
		want  dumpState
	}{
		"a copy from before the last rewrite": {-time.Hour, nil, leftOver},
		"a copy since":                        {time.Hour, nil, notRewritten},
		"the operator has sent BGSAVE":        {time.Hour, fields{"rdb_saves": "1", "rdb_last_save_time": "1003600"}, noDump},
	} {
		testkit.Check(t, os.Chtimes(h.dump(), rewritten, rewritten.Add(tt.later)))
		if got := h.dumpState(testkit.Must(os.Stat(h.dump())), tt.info); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

func TestWrongCallsChangeNothing(t *testing.T) {
	root := t.TempDir()
	t.Setenv("MACHINE_ROOT", root)
	run := func(line string) string {
		var out bytes.Buffer
		code := Run(t.Context(), strings.Fields(line), Program{}, &out, &out)
		return fmt.Sprint(code, " ", out.String())
	}
	check := func(wants map[string]string) {
		for line, want := range wants {
			if got := run(line); !strings.HasPrefix(got, want) {
				t.Errorf("%q: %s, want %s", line, got, want)
			}
		}
	}
	check(map[string]string{"--help": "0 Usage", "": "2 Usage", "stop": "2 Usage", "after": "2 Usage", "keep": "1 kelpie-redis: cannot read"})
	etc := filepath.Join(root, "etc/kelpie-redis")
	testkit.Check(t, os.MkdirAll(etc, 0o700))
	for name, text := range map[string]string{"address": "\ufeff127.0.0.1 \r\n", "machines": "127.0.0.1\r\n127.0.0.2\r\n\r\n127.0.0.3", "admin.password": "secret\r\n"} {
		testkit.Check(t, os.WriteFile(filepath.Join(etc, name), []byte(text), 0o600))
	}
	check(map[string]string{"wait soon": "1 kelpie-redis: wait soon: must be", "init 127.0.0.4": `1 kelpie-redis: "127.0.0.4" is none`, "restore FILE": "1 kelpie-redis: restore reads"})
	writeData(t, filepath.Join(root, "var/lib/kelpie-redis/appendonlydir"), sets(1, 1))
	check(map[string]string{"init 127.0.0.1": "1 kelpie-redis: " + root + "/var/lib/kelpie-redis has data already"})
}

func TestTheKeeperJudgesTheCertificateOfRedis(t *testing.T) {
	t.Parallel()
	h, inAMonth := newHost(t), time.Now().UTC().AddDate(0, 1, 0)
	h.self = "10.0.0.1"
	authority := testkit.Must(certs.NewAuthority("Redis"))
	for signer, want := range map[string]health.Certificate{
		authority: {},
		testkit.EndingAt(authority, time.Now().AddDate(1, 0, 5)): {},
		testkit.EndingAt(authority, inAMonth):                    {Ends: inAMonth.Format(time.DateOnly)},
		testkit.EndingAt(authority, time.Unix(86400, 0)):         {Error: "it has expired on 1970-01-02"},
	} {
		for name, text := range map[string]string{"secure": "", "ca.pem": certs.Public(signer), "redis.pem": testkit.Must(certs.Issue(signer, h.self))} {
			testkit.Check(t, os.WriteFile(filepath.Join(h.etc, name), []byte(text), 0o600))
		}
		if got := h.certificateFacts(); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}
