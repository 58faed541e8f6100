package conformance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const nodes = 3

// cluster is a Redis with three nodes that serve only the API.
type cluster struct {
	group  *process.Group
	redis  *redisserver.Server
	client *queue.Client
	binary string
	nodes  [nodes]clusterNode
	starts int

	token    string // has all rights
	producer string // may only enqueue
	outsider string // has all roles, for a queue that no test uses
}

type clusterNode struct {
	*process.Child
	address atomic.Pointer[string] // nil while the node is down
}

var shared struct {
	sync.Once
	*cluster
}

// sharedCluster returns the cluster of the tests that harm neither a node nor Redis.
func sharedCluster(t *testing.T) *cluster {
	shared.Do(func() { shared.cluster = startCluster(t, suite) })
	if shared.cluster == nil {
		t.Fatal("the shared cluster has not started")
	}
	return shared.cluster
}

// ownCluster returns a cluster that ends with the test.
func ownCluster(t *testing.T) *cluster {
	group := openGroup(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(group.LogTails())
		}
	})
	c := startCluster(t, group)
	t.Cleanup(func() { check(t, errors.Join(c.client.Close(), store.Of(c.client).Redis.Close(), c.redis.Close())) })
	return c
}

func openGroup(t *testing.T) *process.Group {
	group, err := process.Open(process.Options{Name: "kelpie-conformance"})
	check(t, err)
	t.Cleanup(func() { check(t, group.Close()) })
	return group
}

func startCluster(t *testing.T, group *process.Group) *cluster {
	binary, err := kelpieBinary()
	check(t, err)
	c := &cluster{group: group, binary: binary}
	// With this fsync a killed Redis has every write that it has acknowledged.
	c.redis, err = redisserver.Start(context.Background(), group, redisserver.Options{Program: os.Getenv("KELPIE_TEST_REDIS"), Fsync: "no"})
	check(t, err)
	rdb, err := queue.Connect(c.redis.URL(), func(o *redis.Options) { o.ReadTimeout = patience })
	check(t, err)
	c.client, err = queue.New(rdb, queue.Options{})
	check(t, err)
	const allRoles = "enqueue,cancel,work,read,payload,operate"
	c.token, c.outsider = c.newToken(t, "all", "*", allRoles), c.newToken(t, "outsider", "elsewhere", allRoles)
	c.producer = c.newToken(t, "producer", "*", "enqueue")
	for i := range nodes {
		c.start(t, i)
	}
	return c
}

func (c *cluster) tokenFile() string { return filepath.Join(c.group.Dir(), "tokens") }

func (c *cluster) newToken(t *testing.T, name, queues, roles string) string {
	cmd := exec.Command(c.binary, "token", "new", "--name", name, "--queue", queues,
		"--role", roles, "--file", c.tokenFile())
	cmd.Env = []string{"KELPIE_CONFIG=off"}
	out, err := cmd.Output()
	check(t, err)
	return strings.TrimSpace(string(out))
}

func nodeName(i int) string { return fmt.Sprint("node", i) }

var listens = regexp.MustCompile(`"address":"([^"]+)".*"http listens"`)

// start starts a node on new ports, and waits until it is ready.
func (c *cluster) start(t *testing.T, i int) {
	t.Helper()
	c.starts++
	child, err := c.group.Start(process.Command{Name: fmt.Sprintf("%s-%d", nodeName(i), c.starts), Program: c.binary, Args: []string{
		"node", "--name", nodeName(i), "--redis", c.redis.URL(), "--workers", "off", "--drain-timeout", "1s",
		"--gossip", "127.0.0.1:0", "--http", "127.0.0.1:0", "--http-tokens", c.tokenFile(),
	}})
	check(t, err)
	c.nodes[i].Child = child
	eventually(t, "the start of "+nodeName(i), func() bool {
		if child.HasEnded() {
			t.Fatalf("%s has ended: %s", nodeName(i), child.LogTail(5))
		}
		log, err := os.ReadFile(child.Log())
		check(t, err)
		m := listens.FindSubmatch(log)
		if m == nil {
			return false
		}
		if status, _, _ := c.ask(string(m[1]), "GET /v1/ready", ""); status != http.StatusOK {
			return false
		}
		c.nodes[i].address.Store(new(string(m[1])))
		return true
	})
}

// kill ends a node as kill -9 does.
func (c *cluster) kill(i int) {
	c.nodes[i].address.Store(nil)
	c.nodes[i].Kill()
}

// stop sends a node SIGTERM, and waits until it has ended.
func (c *cluster) stop(t *testing.T, i int) {
	t.Helper()
	c.nodes[i].Term()
	eventually(t, "the end of "+nodeName(i), c.nodes[i].HasEnded)
	c.nodes[i].address.Store(nil)
}

// ask sends a request such as "GET /v1/ready" straight to a node.
func (c *cluster) ask(address, request, body string) (status int, answer []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	r.Header.Set("Authorization", "Bearer "+c.token)
	response, err := transport.RoundTrip(r)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, answer, err
}

// call sends a request to the first node, which must accept it.
func (c *cluster) call(t *testing.T, request, body string) []byte {
	t.Helper()
	status, answer, err := c.ask(*c.nodes[0].address.Load(), request, body)
	if err != nil || status != http.StatusOK {
		t.Fatalf("%s: %d %s, %v", request, status, answer, err)
	}
	return answer
}
