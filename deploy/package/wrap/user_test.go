package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const patience = 10 * time.Minute

// user works in an empty folder. The PATH has only Python, Node.js and a shell.
type user struct {
	t      *testing.T
	folder string
	env    []string
	api    string // of the server, once it runs
}

// newUser skips the test outside of the part first-job of .ci/run, which provides pip and npm.
func newUser(t *testing.T) *user {
	t.Helper()
	dist := os.Getenv("KELPIE_TEST_DIST")
	if dist == "" {
		t.Skip("KELPIE_TEST_DIST must be the folder with the packages, as in .ci/run first-job")
	}
	t.Parallel()
	bin := t.TempDir()
	// These two may be wrappers of a version manager, which needs the usual PATH.
	programs := map[string]string{
		"python3": string(testkit.Must(exec.Command("python3", "-c", "import sys; print(sys.executable)").Output())),
		"node":    string(testkit.Must(exec.Command("node", "-p", "process.execPath").Output())),
	}
	for _, name := range []string{"npm", "npx", "sh"} {
		programs[name] = testkit.Must(exec.LookPath(name))
	}
	for name, program := range programs {
		testkit.Check(t, os.Symlink(strings.TrimSpace(program), filepath.Join(bin, name)))
	}
	return &user{t: t, folder: t.TempDir(), env: []string{
		"PATH=" + bin, "HOME=" + t.TempDir(), "DIST=" + dist, "KELPIE_CONFIG=off",
		"PIP_NO_INDEX=1", "npm_config_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false",
	}}
}

func (u *user) command(script string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(u.t.Context(), patience)
	u.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = u.folder, u.env, time.Minute
	return cmd
}

// run returns the output of a script that must succeed.
func (u *user) run(script string) string {
	u.t.Helper()
	var stderr strings.Builder
	cmd := u.command(script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		u.t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (u *user) expect(script, want string) {
	u.t.Helper()
	if got := u.run(script); got != want {
		u.t.Errorf("%s: printed %q, want %q", script, got, want)
	}
}
