package redisserver

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
)

// fakeServer puts a program into a folder that only knows its version.
func fakeServer(t *testing.T, dir, name, banner string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho '"+banner+"'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
}

func TestTheServerIsFoundOnThePath(t *testing.T) {
	for name, tt := range map[string]struct {
		there  map[string]string
		want   string
		tooOld string
	}{
		"a redis-server":                        {map[string]string{"redis-server": "Redis server v=7.0.15 sha=0"}, "redis-server", ""},
		"a valkey-server is as good":            {map[string]string{"valkey-server": "Valkey server v=8.1.1 sha=0"}, "valkey-server", ""},
		"6.2 is new enough":                     {map[string]string{"redis-server": "Redis server v=6.2.0 sha=0"}, "redis-server", ""},
		"one that is too old is passed over":    {map[string]string{"redis-server": "Redis server v=6.0.16 sha=0", "valkey-server": "Valkey server v=7.2.5 sha=0"}, "valkey-server", ""},
		"only one that is too old is none":      {map[string]string{"redis-server": "Redis server v=6.0.16 sha=0"}, "", "is 6.0.16, 6.2.7 is needed"},
		"one without a version is none":         {map[string]string{"redis-server": "hello"}, "", "does not report its version"},
		"nothing is nothing, and no word of it": {nil, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, banner := range tt.there {
				fakeServer(t, dir, file, banner)
			}
			t.Setenv("PATH", dir)
			program, tooOld := Find(t.Context())
			if want := filepath.Join(dir, tt.want); tt.want != "" && program != want || tt.want == "" && program != "" {
				t.Errorf("Find = %q, want %q", program, tt.want)
			}
			if !strings.Contains(tooOld, tt.tooOld) || tt.tooOld == "" && tooOld != "" {
				t.Errorf("the word on it is %q, want %q", tooOld, tt.tooOld)
			}
		})
	}
}

func TestWithoutAServerTheErrorSaysWhatIsNeeded(t *testing.T) {
	for name, tt := range map[string]struct{ banner, want string }{
		"none":             {"", "neither redis-server nor valkey-server is on the PATH; 6.2.7 or later is needed"},
		"one that is old":  {"Redis server v=6.0.16 sha=0", "is 6.0.16, 6.2.7 is needed"},
		"one that is lame": {"Redis server v=7.0.15 sha=0", "it ended by itself: Redis server v=7.0.15"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			k := openGroup(t)
			if tt.banner != "" {
				fakeServer(t, dir, "redis-server", tt.banner)
			}
			t.Setenv("PATH", dir)
			if _, err := Start(t.Context(), k, Options{}); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("Start = %v, want %q", err, tt.want)
			}
		})
	}
}

func TestTheErrorOfCheckNamesAVersionThatWouldPass(t *testing.T) {
	dir := t.TempDir()
	fakeServer(t, dir, "redis-server", "Redis server v=6.2.14 sha=0")
	err := Check(t.Context(), filepath.Join(dir, "redis-server"), Version{7, 0, 0})
	if want := "is 6.2.14, 7.0.0 is needed"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Check = %v, want %q", err, want)
	}
}

func TestVersions(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		banner string
		want   string
		ok     bool
	}{
		"Redis":              {"Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0 bits=64 build=1", "7.0.15", true},
		"Valkey":             {"Valkey server v=8.1.1 sha=00000000:0 malloc=libc bits=64 build=2", "8.1.1", true},
		"two digits":         {"Redis server v=10.12.0 sha=0", "10.12.0", true},
		"something else":     {"fancy server 2.0", "", false},
		"a number too large": {"v=99999999999999999999.0.0", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			v, err := parseBanner(tt.banner)
			if (err == nil) != tt.ok || tt.ok && v.String() != tt.want {
				t.Errorf("parseBanner = %v, %v, want %s", v, err, tt.want)
			}
		})
	}
	if engine, got := Identify("# Server\r\nredis_version:7.2.4\r\nvalkey_version:8.1.1\r\n"); got != "8.1.1" || engine != "valkey" {
		t.Errorf("Valkey's version is %q, want its own", got)
	}
	for version, ok := range map[string]bool{"6.0.0": false, "6.2.6": false, "6.2.7": true, "10.0.0": true} {
		dir := t.TempDir()
		fakeServer(t, dir, "redis-server", "Redis server v="+version+" sha=0")
		if err := Check(t.Context(), filepath.Join(dir, "redis-server"), Recommended); (err == nil) != ok {
			t.Errorf("Check of version %s against %s = %v", version, Recommended, err)
		}
	}
	if Recommended.String() != store.MinVersion {
		t.Errorf("%s is recommended here, %s in package queue", Recommended, store.MinVersion)
	}
}
