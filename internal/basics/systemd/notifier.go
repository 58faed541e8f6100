// Package systemd sends sd_notify messages to the supervisor that has started this process,
// usually systemd: one datagram a message, with lines of NAME=VALUE. Package node decides what
// to send.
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

// The times of a node, which those of its unit must fit.
const (
	CheckStarting = 100 * time.Millisecond // interval of its reports until it is ready
	CheckRunning  = time.Second            // and after that
	StartPatience = 10 * time.Second       // a longer start waits for Redis; the boot of the machine must not wait
)

// Notifier is the connection to a supervisor. Its methods are safe for concurrent use.
// The known libraries read the socket from the environment for each message, where the
// programs of handlers would find it, too.
type Notifier struct {
	Watchdog time.Duration     // the supervisor ends the process after such a silence; 0: never
	Ready    atomic.Bool       // was sent
	Explain  func(error) error // optional: rewords an error for the status line. Set it before a node runs

	socket string
	log    zerolog.Logger
	warned sync.Once
}

var process struct {
	once     sync.Once
	notifier *Notifier
}

// Supervisor returns the notifier of this process, or nil if it has no supervisor. The first
// call takes the settings out of the environment, and gives the log.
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
	if err := conn.SetWriteDeadline(time.Now().Add(time.Second)); err != nil { // it may not read
		return err
	}
	_, err = conn.Write([]byte(message))
	return err
}

// Reloading tells the supervisor about the start and the end of a reload, for which it
// waits. It is silent until the node is ready: READY would be wrong then. nil stays nil.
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
