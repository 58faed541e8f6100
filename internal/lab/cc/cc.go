// Package cc compiles the small C programs of the harness.
package cc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Build compiles source into the file at path. It makes the folder if that is missing.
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
