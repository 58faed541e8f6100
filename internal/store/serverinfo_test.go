package store

import (
	"strings"
	"testing"
)

// serverSamples are parts of INFO as these servers give it.
var serverSamples = map[string]Server{
	"# Server\r\nredis_version:6.2.14\r\nredis_mode:standalone\r\n# Persistence\r\naof_enabled:0\r\n# Memory\r\nmaxmemory:1073741824\r\nmaxmemory_policy:allkeys-lru\r\n# Replication\r\nrole:master\r\nconnected_slaves:2\r\n# Cluster\r\ncluster_enabled:0\r\n": {
		Engine: "redis", Version: "6.2.14", Role: "master", RDB: true, Eviction: "allkeys-lru", MaxBytes: 1 << 30, Replicas: 2},
	"# Server\r\nredis_version:7.0.15\r\n# Persistence\r\nloading:0\r\naof_enabled:1\r\nmaxmemory_policy:noeviction\r\nmaxmemory:0\r\nrole:slave\r\nconnected_slaves:0\r\ncluster_enabled:1\r\n": {
		Engine: "redis", Version: "7.0.15", Role: "slave", Cluster: true, AOF: true, RDB: true, Eviction: "noeviction"},
	"# Server\r\nredis_version:7.2.4\r\nserver_name:valkey\r\nvalkey_version:8.1.1\r\nvalkey_release_stage:ga\r\naof_enabled:1\r\nrole:master\r\nmaxmemory_policy:noeviction\r\n": {
		Engine: "valkey", Version: "8.1.1", Role: "master", AOF: true, RDB: true, Eviction: "noeviction"},
	"# Clients\nconnected_clients:1\r\n# Stats\ntotal_connections_received:3\r\ntotal_commands_processed:9\r\n": {Engine: "miniredis"},
	"": {Engine: "miniredis"},
}

func TestWhatRedisSaysOfItselfIsRead(t *testing.T) {
	t.Parallel()
	for info, want := range serverSamples {
		if got := ServerOf(parseInfo(info)); got != want {
			t.Errorf("from %q\ngot  %+v\nwant %+v", info, got, want)
		}
	}
}

func TestWarningsNameWhatEndangersJobs(t *testing.T) {
	t.Parallel()
	sound := Server{Engine: "redis", Version: "7.0.15", Role: "master", AOF: true, RDB: true, Fsync: "everysec", Eviction: "noeviction"}
	for name, tt := range map[string]struct {
		change func(*Server)
		word   string // in the only warning; "": none
	}{
		"an AOF and no eviction is sound":    {func(*Server) {}, ""},
		"nothing is kept":                    {func(s *Server) { s.AOF, s.RDB = false, false }, "loses all jobs"},
		"snapshots only":                     {func(s *Server) { s.AOF = false }, "snapshots only"},
		"snapshots that cannot be seen":      {func(s *Server) { s.AOF, s.NoConfig = false, true }, "since CONFIG is not allowed"},
		"an AOF without a right to CONFIG":   {func(s *Server) { s.NoConfig = true }, ""},
		"an AOF that is never synced":        {func(s *Server) { s.Fsync = "no" }, "appendfsync"},
		"a default user without rights":      {func(s *Server) { s.Replay = "no permissions" }, "ACL SETUSER default off ~* &* +@all"},
		"one that was only turned off":       {func(s *Server) { s.Replay = "OK" }, ""},
		"a policy that evicts jobs":          {func(s *Server) { s.Eviction = "allkeys-lru" }, "throws jobs away"},
		"a policy that evicts the lock":      {func(s *Server) { s.Eviction = "volatile-lru" }, "deletes history"},
		"too old for min-replicas-to-write":  {func(s *Server) { s.Version = "6.2.6" }, "min-replicas-to-write is not met"},
		"the oldest version without a fault": {func(s *Server) { s.Version = "6.2.7" }, ""},
		"an embedded store":                  {func(s *Server) { *s = Server{Engine: "miniredis"} }, "not durable"},
		"a policy that cannot be seen":       {func(s *Server) { s.Eviction = "" }, "check in the console"},
	} {
		s := sound
		tt.change(&s)
		got := s.Warnings()
		if tt.word == "" && len(got) != 0 || tt.word != "" && (len(got) != 1 || !strings.Contains(got[0], tt.word)) {
			t.Errorf("%s: %q", name, got)
		}
	}
	if got := sound.String(); got != "redis-server 7.0.15, master, AOF with appendfsync everysec, maxmemory-policy noeviction, 0 replicas" {
		t.Errorf("in one line: %q", got)
	}
	for version, want := range map[string][2]bool{"6.0.16": {true, true}, "5.0.7": {true, true}, "6.2.0": {false, true}, "6.2.6": {false, true},
		"6.2.7": {}, "6.2.14": {}, "7.0.0": {}, "7.0.15": {}, "10.1": {}, "": {}} {
		s := Server{Engine: "redis", Version: version}
		if got := [2]bool{s.TooOld(), s.IgnoresReplicas()}; got != want {
			t.Errorf("redis %s: too old and without a care for replicas: %v, want %v", version, got, want)
		}
	}
	for policy, want := range map[string][2]bool{"": {}, "noeviction": {}, "allkeys-lfu": {true, false}, "volatile-ttl": {false, true}} {
		s := Server{Eviction: policy}
		if got := [2]bool{s.Evicts(), s.EvictsLock()}; got != want {
			t.Errorf("%q evicts jobs and the lock: %v, want %v", policy, got, want)
		}
	}
}

func FuzzServer(f *testing.F) {
	for s := range serverSamples {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, info string) {
		s := ServerOf(parseInfo(info))
		_, _, _ = s.String(), s.Warnings(), s.TooOld()
		if s.Engine == "" || s.Embedded() != (s.Version == "") {
			t.Errorf("server %+v", s)
		}
	})
}
