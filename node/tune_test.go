package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	processes "github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/queue"
)

// runJobsThrough starts a node whose address lacks what tune sets. Its client enqueues a job and awaits it.
func runJobsThrough(t *testing.T, address string, tune func(*redis.Options)) {
	log := &logBook{}
	n := hosted{testkit.Must(New(Config{Redis: address, TuneRedis: tune, Gossip: "127.0.0.1:0", HTTP: "127.0.0.1:0", HTTPOpen: true, Logger: textLogger(log)})), log}
	t.Cleanup(func() { testkit.Check(t, n.Stop(context.Background())) })
	Handle(n.Node, raw, succeed)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testkit.Check(t, n.Start(ctx))

	client := testkit.Must(n.Client())
	id := testkit.Must(raw.Enqueue(ctx, client, nil, queue.JobOptions{Delay: 50 * time.Millisecond, Await: true})) // the delay needs the sweeper
	if ended, err := client.Wait(ctx, queue.DefaultQueue, id); err != nil || ended.State != queue.Completed {
		t.Errorf("the job has ended as %+v, %v", ended, err)
	}
	answer := testkit.Must(http.Get("http://" + n.httpAddr() + "/v1/queues")) // the API has a pool of its own
	if answer.Body.Close() != nil || answer.StatusCode != http.StatusOK {
		t.Errorf("the API answers %s", answer.Status)
	}
	if n.linesWith("NOAUTH")+n.linesWith("TLS") > 0 {
		t.Errorf("a pool lacks the options:\n%s", log)
	}
}

func TestTuneRedisGivesTheLoginAndTLS(t *testing.T) {
	t.Parallel()
	redistest.NotOnCluster(t, "it starts its own servers")
	program, _ := redisserver.Find(t.Context())
	if program == "" {
		t.Skip("no redis-server is on the PATH")
	}
	authority, pem := testkit.Must(certs.NewAuthority("test")), filepath.Join(t.TempDir(), "pem")
	testkit.Check(t, os.WriteFile(pem, []byte(testkit.Must(certs.Issue(authority, "127.0.0.1"))), 0o600))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(authority))
	tune := func(o *redis.Options) {
		o.TLSConfig = &tls.Config{RootCAs: roots}
		o.CredentialsProvider = func() (string, string) { return "app", "7002#x@/" }
	}
	newMaster := func(t *testing.T) string {
		master := redistest.Dedicated(t, redistest.WithArgs("requirepass", "other"))
		admin := master.Client(t)
		if len(admin.ConfigGet(t.Context(), "tls-port").Val()) == 0 {
			testkit.NotApplicable(t, "this Redis was built without TLS")
		}
		_, port, _ := net.SplitHostPort(master.Addr())
		testkit.Check(t, admin.Do(t.Context(), "acl", "setuser", "app", "on", ">7002#x@/", "~kelpie:*", "&*", "+@all").Err())
		testkit.Check(t, admin.Do(t.Context(), "config", "set", "port", 0, "tls-port", port, "tls-cert-file", pem, "tls-key-file", pem, "tls-auth-clients", "no").Err())
		return master.Addr()
	}

	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		runJobsThrough(t, "redis://"+newMaster(t), tune)
	})
	t.Run("behind Sentinel", func(t *testing.T) {
		t.Parallel()
		port, config := strconv.Itoa(testkit.Must(redisserver.FreePort("127.0.0.1"))), filepath.Join(t.TempDir(), "sentinel.conf")
		text := fmt.Sprintf("port 0\ntls-port %s\ntls-cert-file %q\ntls-key-file %[2]q\ntls-auth-clients no\nrequirepass watch\nbind 127.0.0.1\nsentinel monitor m %s 2\n",
			port, pem, strings.Replace(newMaster(t), ":", " ", 1))
		testkit.Check(t, os.WriteFile(config, []byte(text), 0o600))
		g := testkit.Must(processes.Open(processes.Options{Name: "kelpie-sentinels"}))
		t.Cleanup(func() { testkit.Check(t, g.Close()) })
		testkit.Must(g.Start(processes.Command{Name: "sentinel", Program: program, Args: []string{config, "--sentinel"}}))
		runJobsThrough(t, "redis+sentinel://127.0.0.1:"+port+"/m?sentinel_password=watch", tune)
	})
}

func TestTuneRedisGivesTheLoginOfACluster(t *testing.T) {
	t.Parallel()
	testkit.NeedsCluster(t)
	address := redistest.Cluster(t, redisserver.ClusterOptions{Options: redisserver.Options{Password: "secret"}}).URL()
	_, servers, _ := strings.Cut(address, "@")
	runJobsThrough(t, "redis+cluster://"+servers, func(o *redis.Options) { o.Password = "secret" })
}

// An application may copy all options of the client that it already has.
func TestTuneRedisCannotChangeWhatTheGuaranteesNeed(t *testing.T) {
	t.Parallel()
	redistest.NotOnCluster(t, "it copies the options of one server")
	server := redistest.Dedicated(t, redistest.WithArgs("requirepass", "secret"))
	theirs := redis.NewClient(&redis.Options{Addr: server.Addr(), Password: "secret", MaxRetries: 5, PoolSize: 1, MaxActiveConns: 1, ReadTimeout: -1})
	defer theirs.Close()
	tune := func(o *redis.Options) { *o = *theirs.Options() }
	runJobsThrough(t, "redis://"+server.Addr(), tune)

	set := testkit.Must(conns.New(Config{Redis: "redis://" + server.Addr(), Prefix: "kelpie", TuneRedis: tune}.connOptions(zerolog.Nop(), nil)))
	defer set.Close()
	o := set.ControlClient.(*redis.Client).Options()
	if o.MaxRetries != 0 || o.ReadTimeout != conns.BeatTimeout || !o.ContextTimeoutEnabled || o.PoolSize == 1 || o.MaxActiveConns != 0 || o.Protocol != 2 {
		t.Errorf("heartbeats have the options %+v", o)
	}
}

func TestAPasswordWithAHashIsRefused(t *testing.T) {
	t.Parallel()
	if _, err := New(Config{Redis: "redis://:#abc@127.0.0.1:6379"}); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "%23") || strings.Contains(err.Error(), "abc") {
		t.Errorf("New returns %v", err)
	}
}
