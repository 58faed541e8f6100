package redistest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
)

// Tests should run without setup on any machine, whether it has a Redis program or only Docker. So each test
// program decides once where its servers come from. It prefers a local redis-server or valkey-server, which starts
// much faster, and falls back to a container. Environment variables can force either choice. If neither is
// available, the tests fail with a message that says what to install.

// source says how servers are started: from a local program, or from a Docker image.
type source struct{ program, image string }

// chosen returns the source of all servers of this process. Only its first call searches.
var chosen = sync.OnceValues(func() (source, error) {
	// Go repeats a cached test if a variable that the test has read changes. "make test" sets this variable, so
	// reading it makes the tests run again with another version of Redis.
	_ = os.Getenv("KELPIE_TEST_REDIS_VERSION")
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Second) // less than redisserver.Check waits
	defer cancel()
	return choose(ctx, dockerAnswers)
})

var errNoProgram = errors.New("no Redis for tests")

// choose returns the source that KELPIE_TEST_BACKEND asks for. Without that variable, it uses Docker only if there
// is no usable program. It never falls back to Docker because a program is slow, or if KELPIE_TEST_REDIS names a
// program.
func choose(ctx context.Context, dockerAnswers func() bool) (source, error) {
	container := source{image: cmp.Or(os.Getenv("KELPIE_TEST_IMAGE"), "redis:7-alpine")}
	switch kind := os.Getenv("KELPIE_TEST_BACKEND"); kind {
	case "container":
		return container, nil
	case "process", "":
		program, err := findProgram(ctx)
		if errors.Is(err, errNoProgram) && kind == "" && dockerAnswers() {
			return container, nil
		}
		return source{program: program}, err
	default:
		return source{}, fmt.Errorf("KELPIE_TEST_BACKEND %q: must be process or container", kind)
	}
}

// findProgram returns the program that KELPIE_TEST_REDIS names. Without that variable, it returns the first program
// on the PATH or in .cache/bin that is new enough.
func findProgram(ctx context.Context) (string, error) {
	if named := os.Getenv("KELPIE_TEST_REDIS"); named != "" {
		if err := redisserver.Check(ctx, named, redisserver.Recommended); err != nil {
			return "", fmt.Errorf("KELPIE_TEST_REDIS: %w", err)
		}
		return named, nil
	}
	folders := append(filepath.SplitList(os.Getenv("PATH")), filepath.Join(moduleRoot(), ".cache", "bin"))
	program, problem := redisserver.FindIn(ctx, redisserver.Recommended, folders)
	switch {
	case program != "":
		return program, nil
	case ctx.Err() != nil:
		return "", fmt.Errorf("the Redis for tests does not answer in time: %s", problem)
	case problem != "":
		problem = " (" + problem + ")"
	}
	return "", fmt.Errorf(`%w: put redis-server or valkey-server %v or later on the PATH, `+
		`start a Docker engine, or run "make test", which installs one%s`, errNoProgram, redisserver.Recommended, problem)
}

// moduleRoot returns the folder of go.mod, or "".
func moduleRoot() string {
	dir, err := os.Getwd()
	for err == nil {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}
	return ""
}
