package proxy

import (
	"bufio"
	"context"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// The proxy creates a link for each client that connects. The link carries whole commands to Redis and whole
// replies back, and is the place where faults take effect. Each direction has a goroutine that reads and a
// goroutine that writes, with a channel between them. So a blocked or slow direction collects messages, as a
// network would.
//
// To drop the reply to a certain command, the link must know which reply that is. Redis answers in order, so the
// link keeps a list of the commands that are still unanswered.

// link is one client's connection through the proxy.
type link struct {
	p      *Proxy
	client net.Conn
	up     chan message    // closed by readCommands when the client sends no more
	down   chan message    // closed by readReplies when Redis sends no more
	open   context.Context // ends with the connection
	finish context.CancelFunc

	mu         sync.Mutex
	server     net.Conn   // nil until it is dialled
	unanswered []*command // commands that await their reply, oldest first
	logins     [][]byte   // AUTH, SELECT and HELLO, to repeat on a new connection

	opaque bool // replies no longer match commands, as after SUBSCRIBE; owned by writeCommands
}

func newLink(p *Proxy, client net.Conn) *link {
	l := &link{p: p, client: client, up: make(chan message, bufferSize), down: make(chan message, bufferSize)}
	l.open, l.finish = context.WithCancel(context.Background())
	return l
}

// serve returns when the connection is over on both sides.
func (l *link) serve(ctx context.Context) {
	defer l.end(false)
	server, err := dial(ctx, l.p.upstream())
	if err != nil {
		l.end(true)
		return
	}
	if !l.attach(server) {
		return
	}
	var lanes sync.WaitGroup
	lanes.Go(l.readCommands)
	lanes.Go(l.writeCommands)
	lanes.Go(l.readReplies)
	lanes.Go(l.writeReplies)
	lanes.Wait()
	for _, c := range l.unanswered { // no lock: the goroutines have ended
		if c.aimed != nil {
			c.aimed.release()
		}
	}
}

func dial(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", addr)
}

func (l *link) attach(server net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open.Err() != nil {
		server.Close()
		return false
	}
	l.server = server
	return true
}

// end closes both sides at once, and drops the messages that are on their way. With reset, the client gets a TCP
// reset instead of an orderly close.
func (l *link) end(reset bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open.Err() != nil {
		return
	}
	l.finish()
	if tcp, ok := l.client.(*net.TCPConn); ok && reset {
		_ = tcp.SetLinger(0) // it may be closed already
	}
	l.client.Close()
	if l.server != nil {
		l.server.Close()
	}
}

// put hands a message to the writing goroutine of its direction. It returns false if the connection has ended.
func (l *link) put(lane chan message, c message) bool {
	select {
	case lane <- c:
		return true
	case <-l.open.Done():
		return false
	}
}

func (l *link) readCommands() {
	defer close(l.up)
	r := bufio.NewReaderSize(l.client, 64<<10)
	for {
		raw, err := readCommand(r)
		if err != nil { // closed, gone, or not RESP
			return
		}
		if !l.put(l.up, message{raw: raw, due: l.p.up.due()}) {
			return
		}
	}
}

// writeCommands sends the client's commands to Redis, even if the client has gone meanwhile.
func (l *link) writeCommands() {
	w := bufio.NewWriterSize(l.server, 64<<10)
	flush := func() { _ = w.Flush() } // its error comes again with the next write
	for c := range l.up {
		if !l.p.up.wait(c.due, l.open.Done(), flush) {
			l.end(true)
			return
		}
		if !l.send(w, c.raw) {
			return
		}
		if len(l.up) == 0 && w.Flush() != nil {
			return
		}
	}
	flush()
	if !l.p.up.wait(time.Time{}, l.open.Done(), flush) { // a blocked direction also delays the close
		l.end(true)
		return
	}
	if tcp, ok := l.server.(*net.TCPConn); ok {
		_ = tcp.CloseWrite() // it may be closed already
	}
}

// send writes one command to Redis, unless a Shot (a test's order to harm certain commands) holds it back or drops
// it. It returns false if the connection has ended.
func (l *link) send(w *bufio.Writer, raw []byte) bool {
	if !l.opaque {
		c := l.p.names.parse(raw)
		if l.p.Before != nil {
			l.p.Before(c.name, words(raw, math.MaxInt))
		}
		if l.p.aim(c) && !l.applyBefore(c, w) {
			return false
		}
		l.expectReply(c)
	}
	_, err := w.Write(raw)
	return err == nil
}

// applyBefore applies the part of a shot that comes before Redis gets the command. It
// returns false if the connection has ended.
func (l *link) applyBefore(c *command, w *bufio.Writer) bool {
	a := c.aimed
	if a.shot.Do == DropReply || a.shot.Do == LateCopy {
		return true
	}
	_ = w.Flush() // its error comes again with the next write
	switch a.shot.Do {
	case Hold:
		if history.Sleep(l.open, a.shot.Delay) != nil {
			a.release()
			return false
		}
		a.counted(false)
		c.aimed = nil
		return true
	case Late:
		l.sendLater(c)
	default:
		a.counted(false)
	}
	l.end(true)
	return false
}

// expectReply adds a command to the list of unanswered commands.
func (l *link) expectReply(c *command) {
	l.opaque = c.opaque
	if c.noReply {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.login {
		l.logins = append(l.logins, c.raw)
	}
	if c.aimed == nil && l.p.After == nil {
		c.raw = nil // nobody needs the text at the reply
	}
	l.unanswered = append(l.unanswered, c)
}

// sendLater counts a hit, and sends the command on a new connection after the delay of its shot. Proxy.Run waits
// for that goroutine.
func (l *link) sendLater(c *command) {
	c.aimed.counted(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	logins := slices.Clone(l.logins)
	l.p.work.Go(func() { c.aimed.answered(l.p.late(c, logins)) })
}

// readReplies reads the replies of Redis, matches each reply to its command, and applies the shot that hit the
// command, if any.
func (l *link) readReplies() {
	defer close(l.down)
	r := bufio.NewReaderSize(l.server, 64<<10)
	for {
		first, err := r.Peek(1)
		if err != nil {
			return
		}
		var c *command
		if first[0] != '>' { // a push message answers no command
			c = l.nextAnswered()
		}
		if c != nil && c.opaque {
			l.copyRest(r)
			return
		}
		raw, err := readValue(r)
		if err != nil {
			if c != nil && c.aimed != nil {
				c.aimed.release()
			}
			return
		}
		if c != nil && l.p.After != nil {
			raw = l.p.After(c.name, words(c.raw, math.MaxInt), raw)
		}
		drop := c != nil && c.aimed != nil && l.applyAfter(c, raw)
		if !l.put(l.down, message{raw: raw, due: l.p.down.due(), drop: drop}) || drop {
			return
		}
	}
}

// nextAnswered returns the command that the next reply belongs to, or nil.
func (l *link) nextAnswered() *command {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unanswered) == 0 {
		return nil
	}
	c := l.unanswered[0]
	l.unanswered[0], l.unanswered = nil, l.unanswered[1:] // so that the command can be freed
	return c
}

// applyAfter applies the part of a shot that comes after Redis's reply. It returns true if
// the connection must end in place of the reply.
func (l *link) applyAfter(c *command, reply []byte) bool {
	if reply[0] == '-' {
		c.aimed.release()
		return false
	}
	if c.aimed.shot.Do == LateCopy {
		l.sendLater(c)
		return false
	}
	c.aimed.counted(false)
	return true
}

// copyRest passes on all further bytes from Redis without parsing them. It is used once replies no longer match
// commands.
func (l *link) copyRest(r *bufio.Reader) {
	buf := make([]byte, 32<<10)
	for {
		n, err := r.Read(buf)
		if n > 0 && !l.put(l.down, message{raw: slices.Clone(buf[:n]), due: l.p.down.due()}) || err != nil {
			return
		}
	}
}

// writeReplies writes the replies to the client, and ends the link when Redis sends no more. It goes on even if the
// client has gone, because that client's last commands must still reach Redis.
func (l *link) writeReplies() {
	defer l.end(false)
	w := bufio.NewWriterSize(l.client, 64<<10)
	flush := func() { _ = w.Flush() } // its error comes again with the next write
	for c := range l.down {
		if !l.p.down.wait(c.due, l.open.Done(), flush) {
			l.end(true)
			return
		}
		if c.drop { // close without a reset, which could overtake earlier replies
			flush()
			return
		}
		_, _ = w.Write(c.raw) // if the client has gone, its replies are discarded
		if len(l.down) == 0 {
			flush()
		}
	}
	flush()
	l.end(!l.p.down.wait(time.Time{}, l.open.Done(), flush))
}
