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

// Session is a script that stays on its host while this program runs, so that it can hold a lock.
type Session struct {
	stdin io.Closer
	ended chan struct{}
}

const (
	ready     = "kelpie-session-is-ready"
	beatEvery = 5 * time.Second

	// stay ends at the end of its input, or after a minute without a line, as when the network is gone.
	stay = "echo " + ready + "\nwhile timeout --foreground 60 sh -c 'read -r _'; do :; done"
)

// Open runs a script, and keeps its open files open. say gets the lines that it prints.
func (h Host) Open(ctx context.Context, script string, say func(string)) (*Session, error) {
	theirs, stdin, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	m := newMark()
	go func() { // the pipe may be smaller than the script
		_, _ = io.WriteString(stdin, "{\n"+m.print()+whole(script)+stay+"\nexit\n}\n") // the end of the process follows a failure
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

func (s *Session) beat(stdin io.Writer) {
	for {
		select {
		case <-s.ended:
			return
		case <-time.After(beatEvery):
			_, _ = io.WriteString(stdin, "\n") // the end of the process follows a failure
		}
	}
}

// HasEnded reports that the script no longer runs.
func (s *Session) HasEnded() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// Close ends the script. It waits only shortly for a host that does not answer.
func (s *Session) Close() {
	_ = s.stdin.Close() // it may have ended already
	select {
	case <-s.ended:
	case <-time.After(2 * time.Second):
	}
}

// Dial connects to an address as the host sees it. If that fails, the first read does, and stderr
// gets the message of ssh.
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
	go func() { _ = cmd.Wait() }() // the connection shows its end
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
