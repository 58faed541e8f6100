package queuetest

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// end is one end of a connection in memory. Unlike one of net.Pipe its writes
// wait for nobody: a client that writes a pipeline of many commands and a store
// that answers the first of them would wait for each other for ever.
type end struct{ in, out *stream }

func newPipe() (a, b net.Conn) {
	one, other := newStream(), newStream()
	return end{one, other}, end{other, one}
}

func (e end) Read(p []byte) (int, error)  { return e.in.read(p) }
func (e end) Write(p []byte) (int, error) { return e.out.write(p) }

// Close ends both directions, as a socket does; what was written can be read.
func (e end) Close() error {
	e.in.close(io.ErrClosedPipe)
	e.out.close(io.EOF)
	return nil
}

func (e end) SetDeadline(t time.Time) error     { return e.SetReadDeadline(t) }
func (e end) SetReadDeadline(t time.Time) error { e.in.until(t); return nil }
func (end) SetWriteDeadline(time.Time) error    { return nil } // no write waits
func (end) LocalAddr() net.Addr                 { return inMemory{} }
func (end) RemoteAddr() net.Addr                { return inMemory{} }

type inMemory struct{}

func (inMemory) Network() string { return "memory" }
func (inMemory) String() string  { return "queuetest" }

// stream is one direction.
type stream struct {
	mu       sync.Mutex
	data     []byte
	ended    error // what a reader gets once all is read
	deadline time.Time
	news     chan struct{} // one slot
}

func newStream() *stream { return &stream{news: make(chan struct{}, 1)} }

func (s *stream) write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended != nil {
		return 0, io.ErrClosedPipe
	}
	s.data = append(s.data, p...)
	notify(s.news)
	return len(p), nil
}

func (s *stream) read(p []byte) (int, error) {
	for {
		n, deadline, err := s.have(p)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		var timeout <-chan time.Time
		if !deadline.IsZero() {
			timeout = time.After(time.Until(deadline))
		}
		select {
		case <-s.news:
		case <-timeout:
		}
	}
}

// have is read without waiting.
func (s *stream) have(p []byte) (n int, deadline time.Time, err error) {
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

func (s *stream) until(deadline time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = deadline
	notify(s.news)
}

func (s *stream) close(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil || why == io.ErrClosedPipe {
		s.ended = why
	}
	notify(s.news)
}

// notify signals on a channel with capacity 1 without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
