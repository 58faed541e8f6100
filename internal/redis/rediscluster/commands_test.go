package rediscluster_test

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// The wrapper methods would cost users seconds at each edit of such a package: see Commands.
func TestAPackageOfJobsCompilesNoRedisClient(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for pkg, want := range map[string]bool{"./testdata/jobs": false, "./testdata/redisclient": true} {
		list := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.Export}}", pkg)
		list.Stderr = os.Stderr
		archive := must(os.ReadFile(strings.TrimSpace(string(must(list.Output())))))
		if has := bytes.Contains(archive, []byte("go.shape.struct { *github.com/redis/go-redis/v9.baseClient")); has != want {
			t.Errorf("%s has wrappers of redis.Client: %v, want %v", pkg, has, want)
		}
	}
}
