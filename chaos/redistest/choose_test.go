package redistest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// program writes a fake server that prints banner, and returns its path.
func program(t *testing.T, dir, name, banner string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	text := fmt.Sprintf("#!/bin/sh\necho '%s'\n", banner)
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestChoose(t *testing.T) {
	const redis60, redis62, valkey = "Redis server v=6.0.16 sha=0", "Redis server v=6.2.7 sha=0", "Valkey server v=8.1.1 sha=0"
	for name, tt := range map[string]struct {
		env     map[string]string
		onPath  map[string]string // program: its banner
		want    string            // what is started: an image, or a program on the PATH
		wantErr string
	}{
		"a server on the PATH is taken":                {onPath: map[string]string{"redis-server": redis62}, want: "redis-server"},
		"without a program Docker is asked":            {want: "redis:7-alpine"},
		"a Valkey is as good":                          {onPath: map[string]string{"valkey-server": valkey}, want: "valkey-server"},
		"one that is too old is passed over":           {onPath: map[string]string{"redis-server": redis60, "valkey-server": valkey}, want: "valkey-server"},
		"only one that is too old counts as no":        {env: map[string]string{"KELPIE_TEST_BACKEND": "process"}, onPath: map[string]string{"redis-server": redis60}, wantErr: "is 6.0.16, 6.2.7 is needed"},
		"with nothing there the error says what to do": {env: map[string]string{"KELPIE_TEST_BACKEND": "process"}, wantErr: `run "make test", which installs one`},
		"the environment asks for a container":         {env: map[string]string{"KELPIE_TEST_BACKEND": "container"}, want: "redis:7-alpine"},
		"and for its image":                            {env: map[string]string{"KELPIE_TEST_BACKEND": "container", "KELPIE_TEST_IMAGE": "valkey/valkey:8"}, want: "valkey/valkey:8"},
		"an unknown backend is refused":                {env: map[string]string{"KELPIE_TEST_BACKEND": "cloud"}, wantErr: `"cloud": must be process or container`},
		"a named program that is not there is an error": {
			env:    map[string]string{"KELPIE_TEST_REDIS": "/nowhere/redis-server"},
			onPath: map[string]string{"redis-server": redis62}, wantErr: "KELPIE_TEST_REDIS: /nowhere/redis-server",
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Chdir(dir) // away from the module's own .cache/bin
			for name, banner := range tt.onPath {
				program(t, dir, name, banner)
			}
			t.Setenv("PATH", dir)
			for _, name := range []string{"KELPIE_TEST_BACKEND", "KELPIE_TEST_REDIS", "KELPIE_TEST_IMAGE"} {
				t.Setenv(name, tt.env[name])
			}
			from, err := choose(t.Context(), func() bool { return true })
			program, image := from.program, from.image
			got := image
			if program != "" {
				got = filepath.Base(program)
			}
			if tt.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tt.wantErr) {
					t.Fatalf("choose() = %q, %v, want an error with %q", got, err, tt.wantErr)
				}
				return
			}
			if err != nil || got != tt.want || program != "" && image != "" {
				t.Errorf("choose() = %q, %q, %v, want %q", program, image, err, tt.want)
			}
		})
	}
}

func TestASlowProgramDoesNotLeadToDocker(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "redis-server"), []byte("#!/bin/sh\nexec /bin/sleep 600\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	t.Setenv("KELPIE_TEST_BACKEND", "")
	t.Setenv("KELPIE_TEST_REDIS", "")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := choose(ctx, func() bool {
		t.Error("Docker was asked")
		return true
	})
	if err == nil || !strings.Contains(err.Error(), "does not answer in time: "+dir) {
		t.Errorf("error %v, want one that names the slow program", err)
	}
}

func TestTheServerBesideGoModIsFound(t *testing.T) {
	root := t.TempDir()
	sub := filepath.Join(root, "queue", "lua")
	bin := filepath.Join(root, ".cache", "bin")
	for _, dir := range []string{sub, bin} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(root, "go.mod"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	want := program(t, bin, "redis-server", "Redis server v=7.0.15 sha=0")
	t.Chdir(sub)
	t.Setenv("PATH", t.TempDir())
	t.Setenv("KELPIE_TEST_REDIS", "")
	if p, err := findProgram(t.Context()); err != nil || p != want {
		t.Errorf("findProgram() = %q, %v, want %q", p, err, want)
	}
}

func TestBadOptionsAreRefusedBeforeAnythingStarts(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]Option{
		"an unknown fsync policy": WithAOF("sometimes"),
		"a name without a value":  WithArgs("maxmemory"),
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := start([]Option{opt}); err == nil {
				t.Error("was allowed")
			}
		})
	}
}

func TestAServerThatRefusesItsConfigurationSaysWhy(t *testing.T) {
	t.Parallel()
	if _, err := findProgram(t.Context()); err != nil {
		t.Log("only a process tells its lines") // a container's are in docker logs
		return
	}
	_, err := start([]Option{WithArgs("no-such-setting", "1")})
	if err == nil || !strings.Contains(err.Error(), "no-such-setting") {
		t.Errorf("start = %v, want the server's own words", err)
	}
}
