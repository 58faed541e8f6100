package faulty

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// Nodes gossip through the library memberlist, which sends UDP packets and opens TCP connections through an
// interface called a transport. To simulate a bad network, a node in a test wraps its real transport in the one
// below. The wrapper asks the Rules what happens to each packet and how long each TCP operation takes, and then
// uses the real sockets.

// maxDelayed is the maximum number of packets that wait for the end of their delay.
const maxDelayed = 10_000

// Wrap returns a transport that applies the rules between memberlist and its sockets. Use it as
// cluster.Config.Wrap.
func (r *Rules) Wrap(inner memberlist.NodeAwareTransport) memberlist.NodeAwareTransport {
	t := &transport{NodeAwareTransport: inner, rules: r}
	t.ctx, t.end = context.WithCancel(context.Background())
	return t
}

// transport applies the rules to outgoing packets only, because the sender of an incoming packet has already
// applied them.
type transport struct {
	memberlist.NodeAwareTransport
	rules *Rules
	ctx   context.Context // ends at Shutdown, so that no waiting stream delays the shutdown
	end   context.CancelFunc

	delayed atomic.Int64 // packets that wait

	mu sync.Mutex // keeps Shutdown from closing the sockets while a delayed packet is sent
}

func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress sends a packet as the rules say. It reports success for a lost packet too, as a real network does.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (sent time.Time, err error) {
	sent = time.Now()
	for _, later := range t.rules.copies(a.Addr) {
		if later > 0 {
			t.delay(later, a, bytes.Clone(b)) // a copy, because memberlist reuses b
			continue
		}
		if sent, err = t.NodeAwareTransport.WriteToAddress(b, a); err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// delay sends a packet after the time d. If maxDelayed packets are already waiting, the packet is lost.
func (t *transport) delay(d time.Duration, to memberlist.Address, packet []byte) {
	if t.delayed.Add(1) > maxDelayed {
		t.delayed.Add(-1)
		return
	}
	time.AfterFunc(d, func() {
		defer t.delayed.Add(-1)
		t.mu.Lock() // Shutdown waits for this lock, but sending a datagram does not block
		defer t.mu.Unlock()
		if t.ctx.Err() == nil {
			_, _ = t.NodeAwareTransport.WriteToAddress(packet, to) // like a network, report no error
		}
	})
}

// Shutdown drops delayed packets, ends the streams and closes the sockets.
func (t *transport) Shutdown() error {
	t.mu.Lock()
	t.end()
	t.mu.Unlock()
	return t.NodeAwareTransport.Shutdown()
}

func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// Dial opens a connection after the delay that the rules prescribe. If no packet gets through, it waits until ctx
// ends. Use it as cluster.Config.Dial.
func (r *Rules) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if !r.waitFor(ctx, addr, stepConnect) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: context.Cause(ctx)}
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// waitFor waits as long as the step t of a TCP connection takes, and returns false if ctx ends first. While the
// link loses all packets, it asks the rules again every 200 ms, because the test may repair the link.
func (r *Rules) waitFor(ctx context.Context, addr string, t streamStep) bool {
	for {
		wait, passes := r.streamDelay(addr, t)
		if passes && wait == 0 {
			return ctx.Err() == nil
		}
		if !passes {
			wait = sendRetry
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return false
		}
		if passes {
			return true
		}
	}
}

// DialAddressTimeout opens a connection after the delay that the rules prescribe. The reads and writes of the
// connection are delayed too.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	begun := time.Now()
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	if !t.rules.waitFor(ctx, a.Addr, stepConnect) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	}
	conn, err := t.NodeAwareTransport.DialAddressTimeout(a, timeout-time.Since(begun))
	if err != nil {
		return nil, err
	}
	s := &stream{Conn: conn, rules: t.rules, addr: a.Addr, limit: timeout}
	s.ctx, s.end = context.WithCancel(t.ctx)
	return s, nil
}

// stream is a connection that this node opened. Its reads and writes are
// delayed by the rules.
type stream struct {
	net.Conn
	rules *Rules
	addr  string

	limit time.Duration   // longest wait without a deadline
	ctx   context.Context // ends with the connection or the transport
	end   context.CancelFunc

	mu       sync.Mutex
	deadline [2]time.Time // for reads, for writes; zero: none
	hasSent  bool         // data was written since the last read
}

const reads, writes = 0, 1

func (s *stream) Write(b []byte) (int, error) {
	if err := s.wait(writes); err != nil {
		return 0, err
	}
	return s.Conn.Write(b)
}

func (s *stream) Read(b []byte) (int, error) {
	if err := s.wait(reads); err != nil {
		return 0, err
	}
	return s.Conn.Read(b)
}

// wait delays a read or write by the rules, at most until the deadline. An
// answer that is read in several parts is delayed once.
func (s *stream) wait(side int) error {
	s.mu.Lock()
	deadline, t := s.deadline[side], stepContinue
	switch {
	case side == writes:
		t = stepSend
	case s.hasSent:
		t = stepReceive
	}
	s.hasSent = side == writes
	s.mu.Unlock()
	if deadline.IsZero() {
		deadline = time.Now().Add(s.limit)
	}
	ctx, cancel := context.WithDeadline(s.ctx, deadline)
	defer cancel()
	if s.rules.waitFor(ctx, s.addr, t) {
		return nil
	}
	err := net.ErrClosed
	if s.ctx.Err() == nil {
		err = os.ErrDeadlineExceeded
	}
	return &net.OpError{Op: [...]string{"read", "write"}[side], Net: "tcp", Err: err}
}

func (s *stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

func (s *stream) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	s.deadline[reads] = t
	s.mu.Unlock()
	return s.Conn.SetReadDeadline(t)
}

func (s *stream) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	s.deadline[writes] = t
	s.mu.Unlock()
	return s.Conn.SetWriteDeadline(t)
}

func (s *stream) Close() error {
	s.end()
	return s.Conn.Close()
}
