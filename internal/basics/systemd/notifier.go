// Package systemd implements the protocol sd_notify, by which a service tells its supervisor (usually systemd) that
// it is ready, alive, reloading or stopping. Each message is one datagram with lines of NAME=VALUE, sent to the
// socket that the variable NOTIFY_SOCKET names. Package node decides what to send.
package systemd

import (
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

// The timing of a node's messages. The timeouts in its systemd unit must allow for these values.
const (
	CheckStarting = 100 * time.Millisecond // the interval of checks until the node is ready
	CheckRunning  = time.Second            // the interval after that
	// StartPatience is the time after which a node reports that it is ready even without Redis, so that the boot of
	// the machine does not wait for Redis.
	StartPatience = 10 * time.Second
)

// Notifier sends messages to a supervisor. Its methods are safe for concurrent use.
//
// The known libraries are not used, because they read the socket from the environment for each message. The
// programs that handlers start would then inherit that variable too.
type Notifier struct {
	Watchdog time.Duration     // the supervisor ends the process after such a silence; 0: never
	Ready    atomic.Bool       // READY has been sent
	Explain  func(error) error // optional: rewords an error for the status line. Set it before a node runs

	socket string
	log    zerolog.Logger
	warned sync.Once
}

var process struct {
	once     sync.Once
	notifier *Notifier
}

// Supervisor returns the notifier of this process, or nil if the process has no supervisor. The first call removes
// the supervisor's variables from the environment. The notifier keeps the logger of that first call.
func Supervisor(log zerolog.Logger) *Notifier {
	process.once.Do(func() { process.notifier = newNotifier(log) })
	return process.notifier
}

func newNotifier(log zerolog.Logger) *Notifier {
	take := func(name string) string {
		value := os.Getenv(name)
		_ = os.Unsetenv(name) // fails only for an empty name
		return value
	}
	socket, every, pid := take("NOTIFY_SOCKET"), take("WATCHDOG_USEC"), take("WATCHDOG_PID")
	if socket == "" {
		return nil
	}
	n := &Notifier{socket: socket, log: log}
	if usec, err := strconv.ParseInt(every, 10, 64); err == nil && (pid == "" || pid == strconv.Itoa(os.Getpid())) {
		n.Watchdog = time.Duration(usec) * time.Microsecond
	}
	return n
}

// Notify sends one message. The first failure is logged; the node does not depend on it.
func (n *Notifier) Notify(lines ...string) {
	if len(lines) == 0 {
		return
	}
	if err := n.send(strings.Join(lines, "\n")); err != nil {
		n.warned.Do(func() { n.log.Warn().Err(err).Msg("cannot send to the supervisor (NOTIFY_SOCKET)") })
	}
}

func (n *Notifier) send(message string) error {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: n.socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetWriteDeadline(time.Now().Add(time.Second)); err != nil { // the supervisor may not be reading
		return err
	}
	_, err = conn.Write([]byte(message))
	return err
}

// Reloading wraps reload, so that the supervisor is told when a reload begins and ends, and can wait for it.
// Nothing is sent before the node is ready, because the READY that ends a reload would be wrong then. If n or
// reload is nil, Reloading returns reload.
func (n *Notifier) Reloading(reload func() error) func() error {
	if n == nil || reload == nil {
		return reload
	}
	return func() error {
		if n.Ready.Load() {
			n.Notify("RELOADING=1", "MONOTONIC_USEC="+Microseconds(monotonic()))
			defer n.Notify("READY=1")
		}
		return reload()
	}
}

// Microseconds formats a duration for the protocol.
func Microseconds(d time.Duration) string { return strconv.FormatInt(d.Microseconds(), 10) }
