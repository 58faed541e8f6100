// Package callcount is a proxy that counts the calls that clients send to Redis. Tests and benchmarks put it
// between the nodes and Redis to check how much load the nodes cause, for example how often they poll without
// getting a job. The proxy parses just enough of the Redis protocol to recognise each request and its reply. It
// also works in tests that run in virtual time.
package callcount

import (
	"bufio"
	"context"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Rates are counts per second, except for Connections. An exchange is one call of the script with which a node
// reports results and claims jobs.
type Rates struct {
	Calls       float64 // commands of clients, without those inside scripts
	Exchanges   float64
	Empty       float64 // exchanges that neither reported a result nor claimed a job
	NodeLists   float64 // reads of the descriptions of all nodes
	KB          float64 // in both directions
	Connections int     // the number that is open at the moment
}

// Proxy forwards connections on loopback to one Redis.
type Proxy struct {
	listener net.Listener
	delay    time.Duration
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu    sync.Mutex
	sums  Rates
	since time.Time
}

// Start starts a proxy to the Redis at the given address, which serves until Close. It holds each request back for
// delay.
func Start(redis string, delay time.Duration) (*Proxy, error) {
	l, err := netio.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &Proxy{listener: l, delay: delay, stop: stop, since: time.Now()}
	p.running.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			p.running.Go(func() { p.forward(ctx, client, redis) })
		}
	})
	return p, nil
}

// Addr returns the host and port of the proxy.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Close ends all connections.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.stop()
	p.running.Wait()
}

// Take returns the rates since the last Take.
func (p *Proxy) Take() Rates {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, seconds := p.sums, time.Since(p.since).Seconds()
	p.sums, p.since = Rates{Connections: r.Connections}, time.Now()
	for _, sum := range []*float64{&r.Calls, &r.Exchanges, &r.Empty, &r.NodeLists, &r.KB} {
		*sum /= seconds
	}
	return r
}

func (p *Proxy) forward(ctx context.Context, client net.Conn, redis string) {
	defer client.Close()
	server, err := netio.Dial(ctx, "tcp", redis)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = client.Close() })()
	p.addConnections(1)
	defer p.addConnections(-1)
	requests := make(chan *value, 1024)
	p.running.Go(func() {
		defer server.Close()
		defer close(requests)
		in := bufio.NewReaderSize(io.TeeReader(client, delayed{server, p.delay}), 32<<10)
		for request, err := read(in); err == nil; request, err = read(in) {
			requests <- request
		}
	})
	replies := bufio.NewReaderSize(io.TeeReader(server, client), 32<<10)
	for request := range requests {
		if reply, err := read(replies); err == nil {
			p.count(request, reply)
		} else {
			_ = client.Close() // this ends the goroutine that reads requests
		}
	}
}

func (p *Proxy) addConnections(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sums.Connections += n
}

// These are the indexes of two parts in the reply of the exchange script: the verdicts on reported results, and the
// claimed jobs.
const replyVerdicts, replyClaims = 2, 3

func (p *Proxy) count(request, reply *value) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sums.Calls++
	p.sums.KB += float64(request.size+reply.size) / 1000
	switch {
	case len(request.items) < 2:
	case strings.HasSuffix(request.items[1].text, "}:nodes"):
		p.sums.NodeLists++
	case request.items[1].text == store.ExchangeScript.Lua().Hash():
		p.sums.Exchanges++
		if len(reply.items) > replyClaims && reply.items[replyVerdicts].text == "" && len(reply.items[replyClaims].items) == 0 {
			p.sums.Empty++
		}
	}
}

type delayed struct {
	io.Writer
	delay time.Duration
}

func (d delayed) Write(b []byte) (int, error) {
	time.Sleep(d.delay)
	return d.Writer.Write(b)
}

// value is a parsed request or reply. It keeps only the beginning of a string or a list, and the size of the whole
// in bytes.
type value struct {
	text  string
	items []*value
	size  int
}

const keptBytes, keptItems = 200, 4

// read parses one value of the Redis protocol (RESP).
func read(r *bufio.Reader) (*value, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	v := &value{size: len(line)}
	n, _ := strconv.Atoi(strings.TrimSpace(string(line[1:]))) // the error is ignored, because some types have no length
	switch line[0] {
	case '$', '=':
		if n >= 0 {
			start, _ := r.Peek(min(n, keptBytes)) // if Peek fails, Discard returns the error
			v.text, v.size = string(start), v.size+n+2
			_, err = r.Discard(n + 2)
		}
	case '%':
		err = v.readItems(r, 2*n)
	case '*', '~', '>':
		err = v.readItems(r, n)
	}
	return v, err
}

func (v *value) readItems(r *bufio.Reader, n int) error {
	for i := range n {
		item, err := read(r)
		if err != nil {
			return err
		}
		v.size += item.size
		if i < keptItems {
			v.items = append(v.items, item)
		}
	}
	return nil
}
