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

// source is what servers are started from: a program or an image.
type source struct{ program, image string }

// chosen looks for a Redis once in a process.
var chosen = sync.OnceValues(func() (source, error) {
	// Go repeats a cached test if a variable that it has read changes. "make test" sets this one.
	_ = os.Getenv("KELPIE_TEST_REDIS_VERSION")
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Second) // less than redisserver.Check waits
	defer cancel()
	return choose(ctx, dockerAnswers)
})

var errNoProgram = errors.New("no Redis for tests")

// choose follows KELPIE_TEST_BACKEND. Without it, it asks for a Docker engine only if no program
// is usable. A program that is slow, or that KELPIE_TEST_REDIS names, is never replaced.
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

// findProgram takes the program that KELPIE_TEST_REDIS names, or else the first on
// the PATH or in .cache/bin that is new enough.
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
