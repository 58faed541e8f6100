// Package redistest gives tests a real Redis of their own, and the means to break it.
//
//	Client(t)      returns a client of the shared server. Each test binary has one,
//	               started at the first call. Tests use it in parallel, each with
//	               its keys below Prefix(t)
//	Dedicated(t)   starts a server for this test alone, to kill, pause or reconfigure
//	Both(t, f)     runs f against the shared server and against miniredis
//	Eventually     waits until a condition holds
//	Main(m)        is the body of TestMain: it runs the tests, stops the shared
//	               server, and looks for leaked goroutines
//	SideBySide(n)  runs n tests at a time, for tests that wait more than they compute
//
// A server is either a local process or a container, and tests see no difference:
//
//   - A process is a redis-server or valkey-server, 6.2.7 or later, from the PATH or from .cache/bin, where "make
//     test" installs one. Package redisserver starts it on a free port of 127.0.0.1, and ends it if the test
//     process dies.
//   - A container runs the image KELPIE_TEST_IMAGE (default redis:7-alpine) through testcontainers-go, on a
//     published port that stays the same.
//
// KELPIE_TEST_BACKEND chooses between "process" and "container", and KELPIE_TEST_REDIS names the program. "make
// test" sets them as needed. Without them, the package uses a program if there is one, and otherwise Docker. If
// neither exists, the test is not skipped: it fails and says what to do. The build tag nocontainer leaves out the
// Docker client, so that tests link faster.
//
// A server does not survive its test process. If that process is killed by kill -9 on a machine without the docker
// command, its containers are not removed.
package redistest
