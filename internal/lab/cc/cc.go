// Package cc compiles small C programs for the chaos tests and the network benchmarks. One example is a library for
// LD_PRELOAD that slows down the disk syncs of Redis. The callers embed the C source and compile it when a run
// starts, so that building Kelpie itself needs no C compiler.
package cc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Build compiles source into the file at path, with the given extra compiler flags. It creates the folder if
// necessary, and leaves the source beside the result.
func Build(ctx context.Context, path string, source []byte, flags ...string) error {
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path+".c", source, 0o600)); err != nil {
		return err
	}
	args := append([]string{"-O2", "-o", path, path + ".c"}, flags...)
	if out, err := exec.CommandContext(ctx, "cc", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s needs a C compiler (packages gcc and libc6-dev): %w: %s", filepath.Base(path), err, out)
	}
	return nil
}
