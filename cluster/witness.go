package cluster

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
)

// When a node's heartbeats stop, its jobs must wait for a whole lease (15 s by default), because the node may only
// be slow. The witness shortens that wait. It opens a TCP connection to the node's gossip port. If the connection
// is refused, nothing listens there, so the process has ended.
//
// A firewall or a wrong address can refuse connections too. So a node connects to each new member in advance
// (Meet), and a later failure counts as evidence only if such a connection has succeeded.
//
// PingTCP and PingUDP, at the end of the file, let a program that is not a member check whether a gossip port is
// reachable.

// Evidence is the result of a TCP connection attempt to a member's gossip
// address.
type Evidence string

// The verdicts of Witness.
const (
	Refused  Evidence = "refused"   // nothing listens there, so the process is gone
	NoAnswer Evidence = "no answer" // no answer in time, or the host is unreachable
	Accepted Evidence = "accepted"  // the process exists, though it may be stopped
	Unfit    Evidence = "unfit"     // no evidence: never reached before, or a failure on this side
)

// Enough reports whether the evidence shows that a session is gone. A refusal is enough. No answer is enough only
// if gossip has also given the member up: dead is the result of Cluster.Dead for the session. If other sessions are
// alive, first check with Reaches that this node still reaches one of them.
func (e Evidence) Enough(dead bool) bool {
	return e == Refused || e == NoAnswer && dead
}

const (
	maxProbeTargets = 4096            // sessions remembered; the one tried longest ago is forgotten first
	probeRetry      = 2 * time.Second // the least wait after a failed attempt
	probeWorkers    = 4
)

// probeTargets remembers which sessions this node has reached, and at which
// address.
type probeTargets struct {
	mu        sync.Mutex
	bySession map[string]probeTarget
	queue     chan string // sessions to connect to
}

type probeTarget struct {
	addr    string
	reached bool
	queued  bool // waits for a connection attempt
	tried   time.Time
	tries   int // attempts at this address
}

func newProbeTargets() *probeTargets {
	return &probeTargets{bySession: map[string]probeTarget{}, queue: make(chan string, maxProbeTargets)}
}

// Meet makes Run connect to the gossip address of a session, so that Witness can give evidence about it later. It
// returns at once. It can be called often: a session that was reached there is not tried again, and a failed
// attempt is repeated after 2 s at the soonest. Run calls it for each other live member that has a session.
func (c *Cluster) Meet(session, addr string) { c.probed.add(session, addr, time.Now()) }

func (a *probeTargets) add(session, addr string, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	old, known := a.bySession[session]
	if known && old.addr == addr && (old.reached || old.queued || now.Sub(old.tried) < probeRetry) {
		return
	}
	tries := 1
	if old.addr == addr {
		tries += old.tries
	}
	if !old.queued {
		select {
		case a.queue <- session:
		default:
			return // full; the next call of Meet tries again
		}
	}
	a.put(session, probeTarget{addr: addr, queued: true, tried: now, tries: tries})
}

// take returns the address of a queued session; false if it was forgotten since.
func (a *probeTargets) take(session string) (addr string, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.bySession[session]
	if !t.queued {
		return "", false
	}
	t.queued = false
	a.bySession[session] = t
	return t.addr, true
}

// put stores a target and forgets the oldest one above the limit. The caller
// holds a.mu.
func (a *probeTargets) put(session string, with probeTarget) {
	a.bySession[session] = with
	if len(a.bySession) <= maxProbeTargets {
		return
	}
	oldest, at := "", with.tried
	for s, m := range a.bySession {
		if s != session && !m.tried.After(at) {
			oldest, at = s, m.tried
		}
	}
	delete(a.bySession, oldest)
}

func (a *probeTargets) get(session string) probeTarget {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.bySession[session]
}

func (a *probeTargets) reached(session, addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if m, ok := a.bySession[session]; ok && m.addr == addr {
		m.reached = true
		a.bySession[session] = m
	}
}

// probeLoop connects to the queued sessions until ctx ends.
func (c *Cluster) probeLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case session := <-c.probed.queue:
			if addr, ok := c.probed.take(session); ok && c.Reaches(ctx, addr) {
				c.probed.reached(session, addr)
			}
		}
	}
}

// Witness connects to the gossip address of a session and returns what that
// shows. It takes at most 500 ms, 1 s or 3 s (presets fast, lan, wan). The
// result is Unfit unless this node has reached the session there before.
func (c *Cluster) Witness(ctx context.Context, session, addr string) Evidence {
	if m := c.probed.get(session); !m.reached || m.addr != addr {
		return Unfit
	}
	err := c.connect(ctx, addr)
	if ctx.Err() != nil && err != nil {
		return Unfit // the caller gave up
	}
	return classify(err)
}

// Reaches reports whether addr accepts a connection now. Call it for a session that is known to be alive, to make
// sure that a failure of Witness is not caused by this node's own network.
func (c *Cluster) Reaches(ctx context.Context, addr string) bool {
	return c.connect(ctx, addr) == nil
}

// classify interprets the error of a connection attempt. A failure on this side
// (no socket, no route, a local rule) is no evidence.
func classify(err error) Evidence {
	var timeout net.Error
	switch {
	case err == nil:
		return Accepted
	case errors.Is(err, netio.ErrRefused):
		return Refused
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.EHOSTDOWN),
		errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return NoAnswer
	default:
		return Unfit
	}
}

// connect probes a member within the time of the preset.
func (c *Cluster) connect(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.tune.connect)
	defer cancel()
	return probeTCP(ctx, c.cfg.Dial, addr, c.cfg.Label)
}

// probeTCP opens a connection and closes it again. It sends the label first,
// since memberlist would otherwise log an error.
func probeTCP(ctx context.Context, dial dialer, addr, label string) error {
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	_ = conn.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	_ = memberlist.AddLabelHeaderToStream(conn, label) // an error does not matter
	_ = conn.Close()
	return nil
}

// PingTCP checks whether the gossip address of a member accepts connections. Like
// PingUDP, it can be called by a program that is not a member.
func PingTCP(ctx context.Context, addr, label string) error {
	return probeTCP(ctx, new(net.Dialer).DialContext, addr, label)
}

// pingAgain is how long to wait for an answer before another datagram is sent.
const pingAgain = 250 * time.Millisecond

// PingUDP sends a member the ping of memberlist by UDP, until one is answered
// or ctx ends. label and keys must be those of the cluster, or the member does
// not answer.
func PingUDP(ctx context.Context, addr, label string, keys [][]byte) error {
	question, err := encrypt(ping, label, keys)
	if err != nil {
		return err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "udp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	answer := make([]byte, 64<<10)
	for ctx.Err() == nil {
		if _, err := conn.Write(question); err != nil {
			return err
		}
		_ = conn.SetReadDeadline(time.Now().Add(pingAgain))
		switch n, err := conn.Read(answer); {
		case err == nil && isFromCluster(answer[:n], label, keys):
			return nil
		case err != nil && !errors.Is(err, os.ErrDeadlineExceeded):
			return err // the host reports that nothing listens there
		}
	}
	return fmt.Errorf("no answer: %w", ctx.Err())
}

// ping is memberlist's ping message: its type, and then {SeqNo: 1, Node: ""} in MessagePack. Any member answers a
// ping with an empty name. It is spelled out because v0.7.0 exports no way to send a ping without being a member.
var ping = []byte("\x00\x82\xa5SeqNo\x01\xa4Node\xa0")

// encryptionVersion is the first byte of encrypted messages: AES-GCM without
// padding.
const encryptionVersion = 1

// encrypt makes a packet with the label, encrypted with the first key if there
// is one.
func encrypt(message []byte, label string, keys [][]byte) ([]byte, error) {
	if len(keys) > 0 {
		box, err := cipherFor(keys[0])
		if err != nil {
			return nil, err
		}
		message = box.Seal([]byte{encryptionVersion}, nil, message, []byte(label))
	}
	return memberlist.AddLabelHeaderToPacket(message, label)
}

// isFromCluster reports whether a packet has the right label and one of the
// keys.
func isFromCluster(packet []byte, label string, keys [][]byte) bool {
	message, theirs, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil || theirs != label || len(message) == 0 {
		return false
	}
	for _, key := range keys {
		box, err := cipherFor(key)
		if err != nil || message[0] != encryptionVersion {
			return false
		}
		if _, err := box.Open(nil, nil, bytes.Clone(message[1:]), []byte(label)); err == nil {
			return true
		}
	}
	return len(keys) == 0
}

func cipherFor(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}
