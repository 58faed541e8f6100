package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// Some chaos scenarios test nodes whose clocks are wrong. All nodes run on one computer, so the run cannot simply
// set the system clock. Instead it builds a second kelpie binary, in which the standard library's time.Now adds an
// offset from an environment variable. The flag -overlay of "go build" substitutes the patched file, so the Go
// installation stays unchanged.
//
// The self-test of the chaos harness uses the same mechanism to build binaries with planted bugs.

const (
	module = "github.com/kelpiehq/kelpie"
	// skewVariable is the environment variable with the offset of the wall clock, in the format of
	// time.ParseDuration.
	skewVariable = "KELPIE_CHAOS_SKEW"
)

// nowHead is the beginning of time.Now in the standard library, and nowSkewed replaces it. importSkewed adds the
// import that the new code needs.
const (
	nowHead   = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	nowSkewed = `var chaosSkew = readChaosSkew()

func readChaosSkew() Duration {
	text, ok := syscall.Getenv("` + skewVariable + `")
	if !ok {
		return 0
	}
	d, err := ParseDuration(text)
	if err != nil {
		panic("` + skewVariable + `: " + err.Error())
	}
	return d
}

func Now() Time {
	sec, nsec, mono := runtimeNow()
	skewed := sec*1e9 + int64(nsec) + int64(chaosSkew)
	sec, nsec = skewed/1e9, int32(skewed%1e9)
`
	importHead   = "import (\n\t\"errors\"\n\t\"math/bits\"\n"
	importSkewed = importHead + "\t\"syscall\"\n"
)

// Skewed builds a kelpie binary whose wall clock is off by the value of KELPIE_CHAOS_SKEW, and returns its path in
// dir. Timers, deadlines and differences between two readings are unaffected, because they use the monotonic clock.
// Skewed needs the Go tool and Kelpie's sources, and takes a minute the first time.
func Skewed(ctx context.Context, dir string) (string, error) {
	source, err := Sources(ctx)
	if err != nil {
		return "", fmt.Errorf("a clock that is off needs a build of its own: %w", err)
	}
	file, text, err := SkewedTime(ctx)
	if err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	program := filepath.Join(dir, "kelpie-skewed")
	return program, Build(ctx, source, dir, program, map[string][]byte{file: text})
}

// Sources returns the root folder of Kelpie's sources. The working folder must be inside it.
func Sources(ctx context.Context) (string, error) {
	source, err := goTool(ctx, "list", "-m", "-f", "{{.Dir}}", module)
	if err != nil || source == "" {
		return "", errors.Join(errors.New("kelpie's sources and the Go tool are needed: run in their folder"), err)
	}
	return source, nil
}

// SkewedTime returns the path of the standard library's time.go, and a patched text of that file in which Now adds
// the offset.
func SkewedTime(ctx context.Context) (file string, text []byte, err error) {
	root, err := goTool(ctx, "env", "GOROOT")
	if err != nil {
		return "", nil, err
	}
	file = filepath.Join(root, "src", "time", "time.go")
	original, err := os.ReadFile(file)
	if err != nil {
		return "", nil, fmt.Errorf("the sources of the standard library: %w", err)
	}
	skewed, err := skewTime(string(original))
	return file, []byte(skewed), err
}

func skewTime(text string) (string, error) {
	if strings.Count(text, nowHead) != 1 || strings.Count(text, importHead) != 1 {
		return "", errors.New("time.Now of this Go release is not written as expected: its clock cannot be changed")
	}
	return strings.Replace(strings.Replace(text, nowHead, nowSkewed, 1), importHead, importSkewed, 1), nil
}

// Build builds kelpie with some source files replaced: files maps their paths to the new
// contents. It writes the overlay into dir.
func Build(ctx context.Context, source, dir, program string, files map[string][]byte) error {
	overlay, err := Overlay(dir, files)
	if err != nil {
		return err
	}
	// The flags -s -w halve the time to link.
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-overlay", overlay, "-o", program, "./cmd/kelpie")
	build.Dir, build.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build kelpie: %w: %s", errors.Join(err, ctx.Err()), bytes.TrimSpace(out))
	}
	return nil
}

// Overlay writes the files and their list for "go build -overlay" into dir, and returns
// the path of the list.
func Overlay(dir string, files map[string][]byte) (string, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for original, text := range files {
		replace[original] = filepath.Join(dir, "overlay-"+strconv.Itoa(len(replace))+"-"+filepath.Base(original))
		if err := os.WriteFile(replace[original], text, 0o644); err != nil {
			return "", err
		}
	}
	path := filepath.Join(dir, "overlay.json")
	return path, history.Save(path, map[string]any{"Replace": replace})
}

// goTool runs the Go tool.
func goTool(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "go", args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(exit.Stderr))
	}
	if err != nil {
		return "", fmt.Errorf("go %s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}
