package redistest

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Tests use a Redis Cluster in two ways. A test about clusters starts its own with Cluster, and may break it. And
// if KELPIE_TEST_CLUSTER is set, ordinary tests run against one shared cluster in place of a single server, to show
// that Kelpie behaves the same there. Tests that make no sense on a cluster opt out with NotOnCluster.

var errNoCluster = errors.New("a cluster for tests needs Redis 7 or later as a program")

// Cluster starts a Redis Cluster for t alone, which takes about 3 s. It skips the test if this machine has no Redis
// 7 as a program, or lacks libfaketime although the options need it.
func Cluster(t testing.TB, o redisserver.ClusterOptions) *redisserver.Cluster {
	t.Helper()
	c, stop, err := startCluster(o)
	if errors.Is(err, errNoCluster) || errors.Is(err, redisserver.ErrNoFaketime) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("remove the test's cluster: %v", err)
		}
	})
	return c
}

var clusterProgram = sync.OnceValues(func() (string, error) {
	from, err := chosen()
	if err != nil {
		return "", err
	}
	if from.program == "" || redisserver.Check(context.Background(), from.program, redisserver.Version{7, 0, 0}) != nil {
		return "", errNoCluster
	}
	return from.program, nil
})

func startCluster(o redisserver.ClusterOptions) (c *redisserver.Cluster, stop func() error, err error) {
	ctx := context.Background()
	if o.Program, err = clusterProgram(); err != nil {
		return nil, nil, err
	}
	g, err := process.Open(process.Options{Name: "kelpie-redis"})
	if err != nil {
		return nil, nil, err
	}
	o.NoAOF = o.Fsync == ""
	if c, err = redisserver.StartCluster(ctx, g, o); err != nil {
		return nil, nil, errors.Join(err, g.Close())
	}
	return c, func() error { return errors.Join(c.Close(), g.Close()) }, nil
}

// OnCluster reports whether KELPIE_TEST_CLUSTER asks for tests on a Redis Cluster.
func OnCluster() bool { return os.Getenv("KELPIE_TEST_CLUSTER") != "" }

// NotOnCluster skips a test that makes no sense on a cluster.
func NotOnCluster(t testing.TB, why string) {
	t.Helper()
	if OnCluster() {
		testkit.NotApplicable(t, "on a cluster: "+why)
	}
}

var (
	stopSharedCluster = func() error { return nil }
	sharedCluster     = sync.OnceValues(func() (*redisserver.Cluster, error) {
		c, stop, err := startCluster(redisserver.ClusterOptions{})
		if err == nil {
			stopSharedCluster = stop
		}
		return c, err
	})
)

// URL returns the address of the Shared server or, with OnCluster, of a shared cluster.
func URL(t testing.TB) string {
	t.Helper()
	if !OnCluster() {
		return Shared(t).URL()
	}
	c, err := sharedCluster()
	if err != nil {
		t.Fatal(err)
	}
	return c.URL()
}
