package systemd

import (
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// supervisorSocket returns a socket that stands for the one of systemd, and a function
// that reads its next message.
func supervisorSocket(t *testing.T, name string) (message func() string) {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return func() string {
		b := make([]byte, 4096)
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		n, err := conn.Read(b)
		if err != nil {
			t.Fatalf("no message: %v", err)
		}
		return string(b[:n])
	}
}

// socketPath is short: a path of a socket has at most 107 characters.
func socketPath(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kelpie")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return filepath.Join(dir, "notify")
}

func TestTheNotifierReachesItsSupervisor(t *testing.T) {
	names := map[string]string{"a path": socketPath(t)}
	if runtime.GOOS == "linux" {
		names["an abstract socket"] = "@kelpie-test-" + strconv.Itoa(os.Getpid())
	}
	for name, socket := range names {
		t.Run(name, func(t *testing.T) {
			message := supervisorSocket(t, socket)
			t.Setenv("NOTIFY_SOCKET", socket)
			newNotifier(zerolog.Nop()).Notify("READY=1", "STATUS=well")
			if got := message(); got != "READY=1\nSTATUS=well" {
				t.Errorf("heard %q", got)
			}
		})
	}
}

func TestWhatTheEnvironmentSaysOfTheSupervisor(t *testing.T) {
	own := strconv.Itoa(os.Getpid())
	for name, tt := range map[string]struct {
		socket, usec, pid string
		silent            bool
		watchdog          time.Duration
	}{
		"nobody listens":                  {silent: true, usec: "30000000", pid: own},
		"no watchdog":                     {socket: "/run/notify"},
		"a watchdog":                      {socket: "/run/notify", usec: "30000000", pid: own, watchdog: 30 * time.Second},
		"a watchdog for whoever reads it": {socket: "/run/notify", usec: "30000000", watchdog: 30 * time.Second},
		"a watchdog for another process":  {socket: "/run/notify", usec: "30000000", pid: "1"},
		"a watchdog that makes no sense":  {socket: "/run/notify", usec: "soon", pid: own},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("NOTIFY_SOCKET", tt.socket)
			t.Setenv("WATCHDOG_USEC", tt.usec)
			t.Setenv("WATCHDOG_PID", tt.pid)
			n := newNotifier(zerolog.Nop())
			if (n == nil) != tt.silent || n != nil && n.Watchdog != tt.watchdog {
				t.Errorf("%+v", n)
			}
			for _, e := range os.Environ() {
				if strings.HasPrefix(e, "NOTIFY_") || strings.HasPrefix(e, "WATCHDOG_") {
					t.Errorf("programs of handlers would inherit %s", e)
				}
			}
		})
	}
}

// A supervisor that is gone, or does not read, does not affect the node.
func TestASupervisorThatDoesNotHear(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", filepath.Join(t.TempDir(), "gone"))
	var log strings.Builder
	n := newNotifier(zerolog.New(&log))
	n.Notify("READY=1")
	n.Notify("STATUS=well")
	if strings.Count(log.String(), "cannot send") != 1 {
		t.Errorf("the log has %q, want one line", &log)
	}
}

func TestAReloadIsToldFromBeginToEnd(t *testing.T) {
	socket := socketPath(t)
	message := supervisorSocket(t, socket)
	t.Setenv("NOTIFY_SOCKET", socket)
	n := newNotifier(zerolog.Nop())
	reload := n.Reloading(func() error { n.Notify("now"); return os.ErrInvalid })
	if err := reload(); err != os.ErrInvalid {
		t.Errorf("%v", err)
	}
	if got := message(); got != "now" {
		t.Errorf("before the node is ready: %q, want nothing about it", got)
	}
	n.Ready.Store(true)
	before := monotonic()
	if err := reload(); err != os.ErrInvalid {
		t.Errorf("%v", err)
	}
	usec, err := strconv.ParseInt(strings.TrimPrefix(message(), "RELOADING=1\nMONOTONIC_USEC="), 10, 64)
	if at := time.Duration(usec) * time.Microsecond; err != nil || at < before.Truncate(time.Microsecond) || at > monotonic() {
		t.Errorf("the reload began at %v, %v; want since %v", at, err, before)
	}
	if now, end := message(), message(); now != "now" || end != "READY=1" {
		t.Errorf("then %q and %q", now, end)
	}
	if n.Reloading(nil) != nil {
		t.Error("a node that cannot reload seems to")
	}
}
