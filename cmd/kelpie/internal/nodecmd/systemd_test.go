package nodecmd

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/node"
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
			newNotifier(zerolog.Nop()).notify("READY=1", "STATUS=well")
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
			if (n == nil) != tt.silent || n != nil && n.watchdog != tt.watchdog {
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
	n.notify("READY=1")
	n.notify("STATUS=well")
	if strings.Count(log.String(), "cannot send") != 1 {
		t.Errorf("the log has %q, want one line", &log)
	}
}

func TestAReloadIsToldFromBeginToEnd(t *testing.T) {
	socket := socketPath(t)
	message := supervisorSocket(t, socket)
	t.Setenv("NOTIFY_SOCKET", socket)
	n := newNotifier(zerolog.Nop())
	reload := n.reloading(func() error { n.notify("now"); return os.ErrInvalid })
	if err := reload(); err != os.ErrInvalid {
		t.Errorf("%v", err)
	}
	if got := message(); got != "now" {
		t.Errorf("before the node is ready: %q, want nothing about it", got)
	}
	n.ready.Store(true)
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
	if n.reloading(nil) != nil {
		t.Error("a node that cannot reload seems to")
	}
}

// Case C195.
func TestMessagesToTheSupervisor(t *testing.T) {
	t.Parallel()
	working := node.Status{Stage: node.Working, Active: 5, Workers: 10}
	sweeping := working
	sweeping.Sweeper, sweeping.Epoch = true, 1765962000000000
	troubled, stuck := working, working
	troubled.Trouble, stuck.Stuck = errors.New("Redis is\naway"), "beat"
	type moment struct {
		at    time.Duration
		now   node.Status
		stops bool
		want  string // lines, joined by |
	}
	for name, moments := range map[string][]moment{
		"a node that joins, works and drains": {
			{0, node.Status{Stage: node.Starting}, false, "STATUS=starting|WATCHDOG=1"},
			{time.Second, working, false, "READY=1|STATUS=5 of 10 workers busy|WATCHDOG=1"},
			{2 * time.Second, working, false, "WATCHDOG=1"},
			{3 * time.Second, sweeping, false, "STATUS=5 of 10 workers busy, sweeper, epoch 1765962000000000|WATCHDOG=1"},
			{4 * time.Second, node.Status{Stage: node.Draining, Active: 5}, true, "STOPPING=1|EXTEND_TIMEOUT_USEC=40000000|STATUS=draining: 5 jobs left|WATCHDOG=1"},
			{5 * time.Second, node.Status{Stage: node.Draining, Active: 1}, true, "STATUS=draining: 1 job left|WATCHDOG=1"},
			{6 * time.Second, node.Status{Stage: node.Stopping}, true, "STATUS=stopping|WATCHDOG=1"},
		},
		"a start without Redis is ready after a while": {
			{2 * time.Second, node.Status{Stage: node.Waiting, Trouble: errors.New("refused")}, false, "STATUS=waiting: refused|WATCHDOG=1"},
			{10 * time.Second, node.Status{Stage: node.Waiting, Trouble: errors.New("refused")}, false, "READY=1|WATCHDOG=1"},
			{11 * time.Second, working, false, "STATUS=5 of 10 workers busy|WATCHDOG=1"},
		},
		"a start that is called off is never ready": {
			{time.Second, node.Status{Stage: node.Waiting}, true, "STOPPING=1|EXTEND_TIMEOUT_USEC=40000000|STATUS=stopping|WATCHDOG=1"},
			{20 * time.Second, node.Status{Stage: node.Waiting}, true, "WATCHDOG=1"},
		},
		"the watchdog hears on while Redis is away": {
			{0, troubled, false, "READY=1|STATUS=5 of 10 workers busy; Redis is away|WATCHDOG=1"},
			{time.Minute, troubled, false, "WATCHDOG=1"},
		},
		"it hears nothing while a loop is stuck": {
			{0, working, false, "READY=1|STATUS=5 of 10 workers busy|WATCHDOG=1"},
			{time.Minute, stuck, false, "STATUS=stuck: loop beat does not continue"},
			{time.Minute + time.Second, stuck, false, ""},
			{time.Minute + 2*time.Second, working, false, "STATUS=5 of 10 workers busy|WATCHDOG=1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			began := time.Now()
			s := &supervision{
				notifier: &notifier{watchdog: 30 * time.Second, log: zerolog.Nop()}, began: began,
				explain: func(err error) error { return err }, stop: 40 * time.Second,
			}
			for _, m := range moments {
				if got := strings.Join(s.updates(m.now, m.stops, began.Add(m.at)), "|"); got != m.want {
					t.Errorf("after %v: %q, want %q", m.at, got, m.want)
				}
			}
		})
	}
}

func TestHowOftenASupervisedNodeIsLookedAt(t *testing.T) {
	t.Parallel()
	s := &supervision{notifier: &notifier{}}
	got := []time.Duration{s.interval()}
	s.notifier.ready.Store(true)
	for _, s.watchdog = range []time.Duration{0, time.Minute, 600 * time.Millisecond} {
		got = append(got, s.interval())
	}
	if want := []time.Duration{checkStarting, checkRunning, checkRunning, 200 * time.Millisecond}; !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestWhichSignalsEndANode(t *testing.T) {
	for name, tt := range map[string]struct {
		signal   os.Signal
		terminal bool
		want     bool
	}{
		"SIGTERM does":                     {syscall.SIGTERM, false, true},
		"SIGINT does":                      {os.Interrupt, false, true},
		"SIGHUP of a closed terminal does": {syscall.SIGHUP, true, true},
		"SIGHUP of logrotate does not":     {syscall.SIGHUP, false, false},
		"SIGUSR1 does not, in a terminal":  {syscall.SIGUSR1, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := drainSignal{terminal: tt.terminal}
			if got := s.ends(tt.signal); got != tt.want {
				t.Errorf("%v", got)
			}
		})
	}
}
