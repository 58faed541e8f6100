package devredis

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeServer puts a program on the PATH that only prints a version.
func fakeServer(t *testing.T, name, banner string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho '"+banner+"'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":/bin:/usr/bin")
}

func openGroup(t *testing.T) *process.Group {
	t.Helper()
	k, err := process.Open(process.Options{Name: "kelpie-store"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := k.Close(); err != nil {
			t.Error(err)
		}
	})
	return k
}

// needServer reports whether there is a real one. Commands run without it too.
func needServer(t *testing.T) bool {
	t.Helper()
	program, _ := redisserver.Find(t.Context())
	if program == "" {
		t.Log("no redis-server on the PATH: nothing to start")
	}
	return program != ""
}

func TestWithoutAServerTheStoreIsInThisProcess(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	s, err := Open(t.Context(), nil, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if s.Name != "miniredis" || s.Real() || s.Ended() != nil || !strings.Contains(s.Detail, "it keeps nothing") {
		t.Errorf("store %+v", s)
	}
	if err := s.Redis.Set(t.Context(), "k", "v", time.Millisecond).Err(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for s.Redis.Exists(ctx, "k").Val() != 0 || ctx.Err() != nil {
		if ctx.Err() != nil {
			t.Fatal("a key with a time to live never went")
		}
	}
	port, _ := strconv.Atoi(s.Redis.Options().Addr[len("127.0.0.1:"):])
	if _, err := Open(t.Context(), nil, Options{Port: port}); !errors.Is(err, ErrPort) {
		t.Errorf("a second one on its port: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	again, err := Open(t.Context(), nil, Options{Port: port})
	if err != nil || again.URL != s.URL {
		t.Fatalf("on the port that was asked for: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

func TestNothingIsKeptWithoutAServer(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := Open(t.Context(), nil, Options{Keep: t.TempDir()}); !errors.Is(err, ErrKeepsNothing) {
		t.Errorf("Open = %v", err)
	}
}

func TestAServerThatIsTooOldIsNamed(t *testing.T) {
	fakeServer(t, "redis-server", "Redis server v=5.0.14 sha=0")
	if program, _ := redisserver.Find(t.Context()); program != "" {
		t.Log("there is a newer one besides") // valkey-server in /usr/bin
		return
	}
	s, err := Open(t.Context(), nil, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(s.Detail, "5.0.14, 6.2.7 is needed") {
		t.Errorf("%q", s.Detail)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := Open(t.Context(), nil, Options{Keep: t.TempDir()}); !errors.Is(err, ErrKeepsNothing) || !strings.Contains(err.Error(), "5.0.14") {
		t.Errorf("Open = %v", err)
	}
}

func TestAServerThatDoesNotStartSaysWhy(t *testing.T) {
	fakeServer(t, "redis-server", "Redis server v=7.0.15 sha=0") // and ends
	if _, err := Open(t.Context(), openGroup(t), Options{}); err == nil || !strings.Contains(err.Error(), "it ended by itself: Redis server v=7.0.15") {
		t.Errorf("Open = %v, want what the server said", err)
	}
}

func TestTheGroupStopsTheServerAndRemovesItsFiles(t *testing.T) {
	t.Parallel()
	if !needServer(t) {
		return
	}
	k := openGroup(t)
	s, err := Open(t.Context(), k, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(s.Name, "-server ") || !strings.HasPrefix(s.Detail, "AOF with appendfsync everysec") || !s.Real() {
		t.Errorf("store %q, %q", s.Name, s.Detail)
	}
	addr := s.Redis.Options().Addr
	if err := errors.Join(k.Close(), s.Close()); err != nil {
		t.Error(err)
	}
	<-s.Ended()
	if c, err := net.Dial("tcp", addr); err == nil {
		c.Close()
		t.Errorf("%s still answers", addr)
	}
	if _, err := os.Stat(k.Dir()); !os.IsNotExist(err) {
		t.Errorf("the folder is still there: %v", err)
	}
}

func TestAFolderKeepsTheData(t *testing.T) {
	t.Parallel()
	if !needServer(t) {
		return
	}
	folder := filepath.Join(t.TempDir(), "new", "folder")
	for _, want := range []string{"", "v"} {
		k := openGroup(t)
		s, err := Open(t.Context(), k, Options{Keep: folder})
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Redis.Get(t.Context(), "k").Val(); got != want {
			t.Errorf("it holds %q, want %q", got, want)
		}
		if err := s.Redis.Set(t.Context(), "k", "v", 0).Err(); err != nil {
			t.Error(err)
		}
		if !strings.HasSuffix(s.Detail, filepath.Join(folder, "redis")) {
			t.Errorf("%q", s.Detail)
		}
		if _, err := Open(t.Context(), k, Options{Keep: folder}); !errors.Is(err, ErrFolder) || !strings.Contains(err.Error(), "another process keeps its data in") {
			t.Errorf("a second one there: %v", err)
		}
		if err := errors.Join(k.Close(), s.Close()); err != nil {
			t.Error(err)
		}
	}
}
