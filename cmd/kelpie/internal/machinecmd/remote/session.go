package remote

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// Two uses of SSH last longer than one script. A Session keeps a shell alive on a host, so that the shell can hold
// the lock that keeps other operators away. The lock must not outlive this program, so the shell ends when its
// input closes, or when no heartbeat has arrived for a minute. Dial opens a tunnel to a port on a host, through
// which a drill reaches the nodes.

// Session is a shell that stays on a host until Close, or until this program ends.
type Session struct {
	stdin io.Closer
	ended chan struct{}
}

const (
	ready     = "kelpie-session-is-ready"
	beatEvery = 5 * time.Second

	// stay follows the session's script. It announces that the script has succeeded, and then reads heartbeats. It
	// ends at the end of its input, or after a minute without a line, as when the network is gone.
	stay = "echo " + ready + "\nwhile timeout --foreground 60 sh -c 'read -r _'; do :; done"
)

// Open runs a script, and then keeps its shell alive, so that the files which the script has opened and locked stay
// open. say receives each line that the script prints.
func (h Host) Open(ctx context.Context, script string, say func(string)) (*Session, error) {
	theirs, stdin, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	m := newMark()
	go func() { // the pipe may be smaller than the script
		// If the write fails, ssh has ended, which is noticed below.
		_, _ = io.WriteString(stdin, "{\n"+m.print()+whole(script)+stay+"\nexit\n}\n")
	}()
	c, err := h.start(ctx, shell, m, theirs, nil)
	if err != nil {
		return nil, cmp.Or(err, stdin.Close())
	}
	for lines := bufio.NewScanner(c.stdout); lines.Scan(); {
		if lines.Text() == ready {
			s := &Session{stdin, make(chan struct{})}
			go s.beat(stdin)
			go func() {
				_ = c.wait()      // any end counts the same
				_ = stdin.Close() // the child of a wrapper may still read it
				close(s.ended)
			}()
			return s, nil
		}
		say(lines.Text())
	}
	return nil, cmp.Or(c.wait(), stdin.Close(), io.ErrUnexpectedEOF)
}

// beat sends an empty line every 5 seconds, which keeps the shell on the host from ending.
func (s *Session) beat(stdin io.Writer) {
	for {
		select {
		case <-s.ended:
			return
		case <-time.After(beatEvery):
			_, _ = io.WriteString(stdin, "\n") // if the write fails, ssh has ended, and s.ended gets closed
		}
	}
}

// HasEnded reports whether the session is over, so that its locks can no longer be relied on.
func (s *Session) HasEnded() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// Close ends the session. It waits at most 2 seconds, because the host may not answer.
func (s *Session) Close() {
	_ = s.stdin.Close() // it may have ended already
	select {
	case <-s.ended:
	case <-time.After(2 * time.Second):
	}
}

// Dial opens a TCP connection from the host to an address, through "ssh -W". It returns before the connection is
// made. If connecting fails, the first read fails, and the message of ssh goes to stderr.
func (h Host) Dial(address string, stderr io.Writer) (net.Conn, error) {
	syscall.ForkLock.RLock()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(ends[0]), "ours"), os.NewFile(uintptr(ends[1]), "theirs")
	defer ours.Close()
	defer theirs.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err
	}
	words := slices.Concat(h.SSH.to(h.Name), []string{"-W", address, h.Name})
	cmd := exec.Command(words[0], words[1:]...)
	cmd.SysProcAttr = h.SSH.attributes()
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = theirs, theirs, stderr, time.Second
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go func() { _ = cmd.Wait() }() // the caller notices the end of ssh as the end of the connection
	return tunnel{conn, cmd.Process}, nil
}

type tunnel struct {
	net.Conn
	ssh *os.Process
}

func (t tunnel) Close() error {
	_ = t.ssh.Kill() // it may have ended already
	return t.Conn.Close()
}
