package connect

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAWrongAddressOfASentinelGetsTheRightOne(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("redis-server")
	if err != nil {
		testkit.NotApplicable(t, "a Sentinel needs a redis-server on the PATH")
	}
	port, config := testkit.Must(redisserver.FreePort("127.0.0.1")), filepath.Join(t.TempDir(), "sentinel.conf")
	testkit.Check(t, os.WriteFile(config, fmt.Appendf(nil, "port %d\nbind 127.0.0.1\n", port), 0o600))
	g := testkit.Must(process.Open(process.Options{Name: "kelpie-sentinel"}))
	t.Cleanup(func() { testkit.Check(t, g.Close()) })
	testkit.Must(g.Start(process.Command{Name: "sentinel", Program: program, Args: []string{config, "--sentinel"}}))
	at := fmt.Sprint("127.0.0.1:", port)
	testkit.Eventually(t, "the Sentinel listens", func() bool {
		conn, err := net.Dial("tcp", at)
		return err == nil && conn.Close() == nil
	})
	for address, want := range map[string]string{
		"redis://" + at:                     "redis+sentinel://" + at + "/MASTER",
		"redis+sentinel://" + at + "/wrong": "check the name of the master",
	} {
		s := Connection{Redis: URL(address), Prefix: "kelpie"}
		if _, _, err := s.Open(t.Context(), Read); !strings.Contains(cli.HintOf(err), want) {
			t.Errorf("%s: %v, with the hint %q", address, err, cli.HintOf(err))
		}
	}
}

func TestTheNamespaceNamesItsDatabase(t *testing.T) {
	t.Parallel()
	for address, want := range map[URL]string{
		"redis://db.invalid/3": "prefix shop, database 3", "redis+sentinel://db.invalid/m": "prefix shop, database 0", "redis+cluster://db.invalid:6379": "prefix shop",
	} {
		c, closeAll, err := (&Connection{Redis: address, Prefix: "shop"}).Dial()
		testkit.Check(t, err)
		if got := store.Of(c).Namespace(); got != want {
			t.Errorf("%s: %q, want %q", address, got, want)
		}
		closeAll()
	}
}
