package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// lossyRedis is a server that would lose jobs, in a way that a node can see.
type lossyRedis struct {
	start  func(t *testing.T) *testCluster
	remedy []any  // the command that the refusal recommends
	words  string // of that command, in the refusal
}

var lossyServers = map[string]lossyRedis{
	"only snapshots": {
		start: func(t *testing.T) *testCluster {
			h, _ := newOwnTestCluster(t, redistest.WithArgs("save", "3600 1"))
			return h
		},
		remedy: []any{"config", "set", "appendonly", "yes"}, words: "redis-cli CONFIG SET appendonly yes",
	},
	"a default user without rights": {
		start: func(t *testing.T) *testCluster {
			server := redistest.Dedicated(t, redistest.WithAOF("everysec"))
			admin := server.Client(t)
			if admin.Do(t.Context(), "acl", "dryrun", "default", "ping").Err() != nil {
				testkit.NotApplicable(t, "this Redis has no ACL DRYRUN")
			}
			testkit.Check(t, admin.ACLSetUser(t.Context(), "app", "on", ">secret", "~*", "&*", "+@all").Err())
			testkit.Check(t, admin.ACLSetUser(t.Context(), "default", "reset").Err())
			return testClusterAt(t, "redis://app:secret@"+server.Addr(), redistest.Prefix(t))
		},
		remedy: []any{"acl", "setuser", "default", "off", "~*", "&*", "+@all"}, words: "ACL SETUSER default off ~* &* +@all",
	},
}

// wantRefusal checks that both probe and Start refuse the Redis of c, with these words.
func wantRefusal(t *testing.T, c Config, words string) {
	t.Helper()
	started := testkit.Must(New(c))
	defer func() { _ = started.Stop(t.Context()) }()
	for _, err := range []error{errors.Join(testkit.Must(New(c)).probe(t.Context())...), started.Start(t.Context())} {
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), words) || !strings.Contains(err.Error(), "allow_job_loss") {
			t.Fatalf("got %v, want ErrConfig with %q and the setting", err, words)
		}
	}
}

// wantStart checks that probe accepts the Redis of c, and that the node runs a job. It stops the node again.
func (h *testCluster) wantStart(t *testing.T, c Config) {
	t.Helper()
	testkit.Check(t, errors.Join(testkit.Must(New(c)).probe(t.Context())...))
	n, id := h.startWorking(c), h.do(work{})
	eventually(t, patience, "the job runs", func() bool { return len(h.ledger.starts(id)) == 1 })
	testkit.Check(t, n.stop())
}

func TestANewClusterRefusesARedisThatWouldLoseItsJobs(t *testing.T) {
	t.Parallel()
	for name, server := range lossyServers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := server.start(t)
			c := h.config("n1")
			c.StateDir = t.TempDir()
			h.do(work{}) // a producer was there first
			wantRefusal(t, c, server.words)
			wantRefusal(t, c, server.words) // the refused node has left nothing that looks like an earlier run

			testkit.Check(t, h.rdb.Do(t.Context(), server.remedy...).Err())
			h.wantStart(t, c)
		})
	}
}

func TestAClusterThatHasRunStartsOnARedisThatWouldLoseItsJobs(t *testing.T) {
	t.Parallel()
	for name, server := range lossyServers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, dir := server.start(t), t.TempDir()
			first := h.config("n1")
			first.AllowJobLoss, first.StateDir = true, dir
			running := h.startWorking(first)
			eventually(t, patience, "the first node runs", func() bool { return len(h.nodes()) == 1 })
			h.wantStart(t, h.config("beside"))
			testkit.Check(t, running.stop())
			h.wantStart(t, h.config("after-all"))

			// Redis has lost everything, and the node's machine has booted again.
			testkit.Check(t, h.rdb.FlushAll(t.Context()).Err())
			wantRefusal(t, h.config("new"), server.words)
			lock := filepath.Join(dir, "lock")
			record := strings.Replace(string(testkit.Must(os.ReadFile(lock))), `"boot":"`, `"boot":"earlier`, 1)
			testkit.Check(t, os.WriteFile(lock, []byte(record), 0o600))
			first.AllowJobLoss = false
			h.wantStart(t, first)
		})
	}
}

func TestANewClusterStartsOnARedisThatHidesItsSettings(t *testing.T) {
	t.Parallel()
	h, _ := newOwnTestCluster(t, redistest.WithArgs("save", "3600 1"))
	testkit.Check(t, h.rdb.Do(t.Context(), "acl", "setuser", "default", "-config", "-acl").Err()) // as a managed service does
	h.wantStart(t, h.config("n1"))
}

func TestANewClusterRefusesARedisClusterWithOneMasterThatTakesOnlySnapshots(t *testing.T) {
	t.Parallel()
	testkit.NeedsCluster(t)
	servers := redistest.Cluster(t, redisserver.ClusterOptions{Options: redisserver.Options{Fsync: "no"}})
	one := redisserver.NewClient(servers.Servers()[1].Addr(), "")
	defer one.Close()
	testkit.Check(t, one.Do(t.Context(), "config", "set", "appendonly", "no", "save", "3600 1").Err())
	h := testClusterAt(t, servers.URL(), redistest.Prefix(t))
	c := h.config("n1")
	wantRefusal(t, c, "appendonly yes")
	c.AllowJobLoss = true
	h.wantStart(t, c)
	h.wantStart(t, h.config("n2"))
}
