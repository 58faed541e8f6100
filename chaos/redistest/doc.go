// Package redistest gives tests a private Redis, and the means to break it.
//
//	Client(t)      a client of the package's own server: one per test binary,
//	               started at the first call; tests share it in parallel, each
//	               with the keys below its Prefix(t)
//	Dedicated(t)   a server of this test alone: kill it, pause it, reconfigure it
//	Both(t, f)     runs f against the package's server and against miniredis
//	Eventually     waits until a condition holds
//	Main(m)        TestMain: run, stop the server, look for leaked goroutines
//	SideBySide(n)  run n tests at a time, where tests wait more than they compute
//
// A server is a local process or a container. Tests do not see which.
//
//   - process: a redis-server or valkey-server, 6.2.7 or later, from the PATH or
//     from .cache/bin, where "make test" installs one. Package redisserver starts
//     it on a free port of 127.0.0.1, and ends it if the test process dies.
//   - container: KELPIE_TEST_IMAGE (default redis:7-alpine) through
//     testcontainers-go, on a published port that stays the same.
//
// KELPIE_TEST_BACKEND (process, container) chooses, and KELPIE_TEST_REDIS names
// the program. "make test" sets both. Without them the first that exists is used.
// If there is none, the test fails and says what to do. It is never skipped.
// The build tag nocontainer leaves out the Docker client, so tests link faster.
//
// Not promised: that a server survives its test process, or that a container is
// removed after a kill -9 where the docker command is missing.
package redistest
