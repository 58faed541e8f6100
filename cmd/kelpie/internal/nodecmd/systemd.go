package nodecmd

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/node"
)

// notifier sends sd_notify messages to the supervisor that has started this process, usually
// systemd: one datagram a message, with lines of NAME=VALUE. It is safe for concurrent use.
// The known libraries read the socket from the environment for each message, where the
// programs of handlers would find it, too.
type notifier struct {
	socket   string
	watchdog time.Duration // the supervisor ends the process after such a silence; 0: never
	log      zerolog.Logger
	ready    atomic.Bool // was sent
	warned   sync.Once
}

// newNotifier takes its settings out of the environment; nil: there is no supervisor.
func newNotifier(log zerolog.Logger) *notifier {
	take := func(name string) string {
		value := os.Getenv(name)
		_ = os.Unsetenv(name) // fails only for an empty name
		return value
	}
	socket, every, pid := take("NOTIFY_SOCKET"), take("WATCHDOG_USEC"), take("WATCHDOG_PID")
	if socket == "" {
		return nil
	}
	n := &notifier{socket: socket, log: log}
	if usec, err := strconv.ParseInt(every, 10, 64); err == nil && (pid == "" || pid == strconv.Itoa(os.Getpid())) {
		n.watchdog = time.Duration(usec) * time.Microsecond
	}
	return n
}

// notify sends one message. The first failure is logged; the node does not depend on it.
func (n *notifier) notify(lines ...string) {
	if len(lines) == 0 {
		return
	}
	if err := n.send(strings.Join(lines, "\n")); err != nil {
		n.warned.Do(func() { n.log.Warn().Err(err).Msg("cannot send to the supervisor (NOTIFY_SOCKET)") })
	}
}

func (n *notifier) send(message string) error {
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

// reloading tells the supervisor about the start and the end of a reload, for which it
// waits. It is silent until the node is ready: READY would be wrong then. nil stays nil.
func (n *notifier) reloading(reload func() error) func() error {
	if n == nil || reload == nil {
		return reload
	}
	return func() error {
		if n.ready.Load() {
			n.notify("RELOADING=1", "MONOTONIC_USEC="+microseconds(monotonic()))
			defer n.notify("READY=1")
		}
		return reload()
	}
}

// microseconds formats a duration for the protocol.
func microseconds(d time.Duration) string { return strconv.FormatInt(d.Microseconds(), 10) }

// monotonic is the clock that the supervisor uses as well.
func monotonic() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // exists wherever the protocol does
	return time.Duration(t.Nano())
}

const (
	checkStarting = 100 * time.Millisecond // interval until the node is ready
	checkRunning  = time.Second            // and after that
	startPatience = 10 * time.Second       // a longer start waits for Redis; the boot of the machine must not wait
)

// supervision tells a supervisor what a node does:
//
//	READY      the node has joined the cluster, or has waited 10 s for Redis
//	STATUS     one line for people, when it changes
//	WATCHDOG   every second, unless a loop of the node is stuck. It continues without Redis,
//	           since a restart would not help
//	STOPPING   at the first signal, with the time that the drain may take
//	RELOADING  around a reload: see notifier.reloading
type supervision struct {
	*notifier
	status  func() node.Status
	explain func(error) error // makes one sentence
	stop    time.Duration     // time limit of a shutdown

	began    time.Time
	stopping bool   // was sent
	last     string // STATUS
}

// supervise reports the status of the node until end is called. ctx is cancelled when the
// node has to stop.
func (f *Flags) supervise(ctx context.Context, to *notifier, n *node.Node) (end func()) {
	if to == nil {
		return func() {}
	}
	s := &supervision{notifier: to, status: n.Status, explain: f.Explain, stop: f.Config.StopTimeout(), began: time.Now()}
	return cli.Background(func(running context.Context) { s.follow(ctx.Done(), running.Done()) })
}

func (s *supervision) follow(stop, over <-chan struct{}) {
	for {
		s.notify(s.updates(s.status(), stop == nil, time.Now())...)
		select {
		case <-time.After(s.interval()):
		case <-stop:
			stop = nil
		case <-over:
			return
		}
	}
}

// interval is the time until the next check.
func (s *supervision) interval() time.Duration {
	switch {
	case !s.ready.Load():
		return checkStarting
	case s.watchdog > 0:
		return min(checkRunning, s.watchdog/3)
	}
	return checkRunning
}

// updates returns the lines that the supervisor has to get now.
func (s *supervision) updates(now node.Status, stops bool, at time.Time) (lines []string) {
	switch {
	case stops && !s.stopping:
		s.stopping = true
		lines = append(lines, "STOPPING=1", "EXTEND_TIMEOUT_USEC="+microseconds(s.stop))
	case !stops && !s.ready.Load() && (now.Stage == node.Working || at.Sub(s.began) >= startPatience):
		s.ready.Store(true)
		lines = append(lines, "READY=1")
	}
	if line := s.line(now, stops); line != s.last {
		s.last = line
		lines = append(lines, "STATUS="+line)
		if now.Stuck != "" {
			s.log.Error().Str("loop", now.Stuck).Dur("watchdog_ms", s.watchdog).Msg("a loop of the node is stuck: no watchdog message until it continues")
		}
	}
	if s.watchdog > 0 && now.Stuck == "" {
		lines = append(lines, "WATCHDOG=1")
	}
	return lines
}

// line is the status that "systemctl status" shows.
func (s *supervision) line(now node.Status, stops bool) string {
	text, why := string(now.Stage), "; "
	switch {
	case now.Stuck != "":
		return "stuck: loop " + now.Stuck + " does not continue"
	case now.Stage == node.Draining:
		return "draining: " + cli.CountJobs(int64(now.Active), "") + " left"
	case stops:
		return string(node.Stopping)
	case now.Stage == node.Waiting:
		text, why = "waiting", ": "
	case now.Stage == node.Working:
		text = fmt.Sprintf("%d of %d workers busy", now.Active, now.Workers)
		if now.Workers < 1 {
			text = "workers off"
		}
		if now.Sweeper {
			text += fmt.Sprintf(", sweeper, epoch %d", now.Epoch)
		}
	}
	if now.Trouble != nil {
		text += why + s.explain(now.Trouble).Error()
	}
	return cli.OneLine(text)
}
