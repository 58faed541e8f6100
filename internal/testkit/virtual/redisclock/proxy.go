package redisclock

import (
	"bufio"
	"bytes"
	"cmp"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit/virtual/memnet"
)

// roundTrip is what each call of Redis takes. Without it a loop of calls would stop the clock.
const roundTrip = 200 * time.Microsecond

// Proxy forwards connections in memory to a real server, and sets the clock before each call.
// Time stands still during a call, so a blocking command waits here and not in the server.
type Proxy struct {
	addr       string
	goroutines sync.WaitGroup

	mu      sync.Mutex    // held during each call of the server
	waiters []*waiter     // oldest first
	resumed chan struct{} // nil unless it is paused
}

// Addr is the address in memory. It stays the same after Stop and Serve.
func (p *Proxy) Addr() string { return p.addr }

// Serve begins to forward connections to the server at this real address.
func (p *Proxy) Serve(server string) error {
	l, err := memnet.Listen(cmp.Or(p.addr, "127.0.0.1:0"))
	if err != nil {
		return err
	}
	if p.addr == "" {
		p.addr = l.Addr().String()
	}
	p.goroutines.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			p.goroutines.Go(func() { p.forward(client.(*memnet.Conn), server) })
		}
	})
	return nil
}

// Stop closes the address and all connections.
func (p *Proxy) Stop() {
	memnet.Drop(p.addr)
	p.Resume()
	p.goroutines.Wait()
}

// Pause holds all commands until Resume.
func (p *Proxy) Pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resumed = make(chan struct{})
}

// Resume ends a pause.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resumed != nil {
		close(p.resumed)
		p.resumed = nil
	}
}

// lockUnpaused takes mu, after the end of a pause.
func (p *Proxy) lockUnpaused() {
	p.mu.Lock()
	for p.resumed != nil {
		resumed := p.resumed
		p.mu.Unlock()
		<-resumed
		p.mu.Lock()
	}
}

func (p *Proxy) forward(client *memnet.Conn, addr string) {
	defer client.Close()
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer server.Close()
	l, in := link{client, server, bufio.NewReader(server)}, bufio.NewReader(client)
	var pipeline []message
	for {
		var m message
		if m.read(in) != nil {
			return
		}
		timeout, blocks := m.blocks()
		if !blocks {
			pipeline = append(pipeline, m)
		}
		if len(pipeline) > 0 && (blocks || in.Buffered() == 0) {
			p.run(l, pipeline)
			pipeline = nil
		}
		if blocks && p.block(l, m, timeout) != nil {
			return // like Redis, drop the commands behind it
		}
	}
}

// run sends a pipeline, and then tries the blocked commands that it may have served.
func (p *Proxy) run(l link, pipeline []message) {
	var all message
	for _, m := range pipeline {
		all.raw = append(all.raw, m.raw...)
		all.words = append(all.words, m.words...)
	}
	time.Sleep(roundTrip)
	p.lockUnpaused()
	defer p.mu.Unlock()
	_, _ = l.client.Write(bytes.Join(l.call(all.raw, len(pipeline)), nil)) // the next read fails too
	p.waiters = slices.DeleteFunc(p.waiters, func(w *waiter) bool {
		if !slices.ContainsFunc(all.words, w.wokenBy) {
			return false
		}
		served := w.try()
		if !served && strings.EqualFold(w.command.words[0], "blpop") { // its lists are empty for later waiters too
			all.words = slices.DeleteFunc(all.words, w.hasKey)
		}
		return served
	})
}

// block answers a blocking command. It returns an error if the client has gone.
func (p *Proxy) block(l link, m message, timeout time.Duration) error {
	w := &waiter{link: l, command: m, served: make(chan struct{})}
	time.Sleep(roundTrip)
	p.lockUnpaused()
	if !w.try() {
		p.waiters = append(p.waiters, w)
	}
	p.mu.Unlock()

	var expired <-chan time.Time
	if timeout > 0 {
		expired = time.After(timeout)
	}
	select {
	case <-w.served:
	case <-l.client.Closed():
	case <-expired:
	}

	p.lockUnpaused()
	defer p.mu.Unlock()
	p.waiters = slices.DeleteFunc(p.waiters, func(other *waiter) bool { return other == w })
	_, err := l.client.Write(w.reply)
	return err
}

// link is a client and its connection to the server.
type link struct {
	client  *memnet.Conn
	server  net.Conn
	replies *bufio.Reader
}

// call returns the replies to n commands. After an error they are empty, and the client is closed.
func (l link) call(commands []byte, n int) [][]byte {
	set(time.Now())
	_, _ = l.server.Write(commands) // the read fails too
	replies := make([][]byte, n)
	for i := range replies {
		var m message
		if m.read(l.replies) != nil {
			_ = l.client.Close()
			break
		}
		replies[i] = m.raw
	}
	return replies
}

// waiter is a command that blocks.
type waiter struct {
	link
	command message
	reply   []byte // of the last try
	served  chan struct{}
}

// wokenBy reports whether a command with this word can end the wait: it names one of the
// waiter's keys, which all have a colon, or it is CLIENT KILL.
func (w *waiter) wokenBy(word string) bool {
	return strings.EqualFold(word, "kill") || w.hasKey(word)
}

func (w *waiter) hasKey(word string) bool {
	return strings.Contains(word, ":") && slices.Contains(w.command.words, word)
}

// try runs the command in a transaction, where it does not block.
func (w *waiter) try() (served bool) {
	replies := w.call(slices.Concat([]byte("MULTI\r\n"), w.command.raw, []byte("EXEC\r\n")), 3)
	w.reply = replies[1]
	if string(w.reply) == "+QUEUED\r\n" {
		w.reply = bytes.TrimPrefix(replies[2], []byte("*1\r\n"))
	}
	if isNull(w.reply) {
		return false
	}
	close(w.served)
	return true
}
