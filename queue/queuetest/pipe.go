package queuetest

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// The Redis client of a Space talks to an in-memory server, and a test should open no port. So the two are joined
// by a net.Conn that exists only in memory. net.Pipe is not suitable, because its writes block until the other side
// reads. A client that writes a long pipeline would deadlock with the server, which is already replying to the
// first command. Here each direction has an unlimited buffer, so writes never block.

// end is one end of an in-memory connection. It implements net.Conn.
type end struct{ in, out *stream }

func newPipe() (a, b net.Conn) {
	one, other := newStream(), newStream()
	return end{one, other}, end{other, one}
}

func (e end) Read(p []byte) (int, error)  { return e.in.read(p) }
func (e end) Write(p []byte) (int, error) { return e.out.write(p) }

// Close closes both directions, like a socket. The peer can still read buffered data.
func (e end) Close() error {
	e.in.close(io.ErrClosedPipe)
	e.out.close(io.EOF)
	return nil
}

func (e end) SetDeadline(t time.Time) error     { return e.SetReadDeadline(t) }
func (e end) SetReadDeadline(t time.Time) error { e.in.setDeadline(t); return nil }
func (end) SetWriteDeadline(time.Time) error    { return nil } // no write waits
func (end) LocalAddr() net.Addr                 { return inMemory{} }
func (end) RemoteAddr() net.Addr                { return inMemory{} }

type inMemory struct{}

func (inMemory) Network() string { return "memory" }
func (inMemory) String() string  { return "queuetest" }

// stream is the buffer for one direction of a connection.
type stream struct {
	mu       sync.Mutex
	data     []byte
	ended    error // returned after the last byte
	deadline time.Time
	changed  chan struct{} // wakes the reader
}

func newStream() *stream { return &stream{changed: make(chan struct{}, 1)} }

func (s *stream) write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended != nil {
		return 0, io.ErrClosedPipe
	}
	s.data = append(s.data, p...)
	notify(s.changed)
	return len(p), nil
}

func (s *stream) read(p []byte) (int, error) {
	for {
		n, deadline, err := s.tryRead(p)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		var timeout <-chan time.Time
		if !deadline.IsZero() {
			timeout = time.After(time.Until(deadline))
		}
		select {
		case <-s.changed:
		case <-timeout:
		}
	}
}

// tryRead reads without blocking.
func (s *stream) tryRead(p []byte) (n int, deadline time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ended == io.ErrClosedPipe:
		return 0, s.deadline, s.ended
	case !s.deadline.IsZero() && !time.Now().Before(s.deadline):
		return 0, s.deadline, os.ErrDeadlineExceeded
	case len(s.data) > 0:
		n = copy(p, s.data)
		s.data = s.data[n:]
		return n, s.deadline, nil
	}
	return 0, s.deadline, s.ended
}

func (s *stream) setDeadline(deadline time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = deadline
	notify(s.changed)
}

func (s *stream) close(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil || why == io.ErrClosedPipe {
		s.ended = why
	}
	notify(s.changed)
}

// notify signals on a channel with capacity 1 without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
