package measure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/precisetimer"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
)

// rttProxy makes a nearby Redis look distant. A bench often runs against a Redis on the same machine, whereas in
// production each call crosses a network. With Options.RTT, the measured calls go through this TCP proxy on
// loopback, which holds back each reply for that time.
//
// The proxy does not limit throughput, because it keeps reading while earlier replies wait. It adds the whole delay
// on the way back, because two halves would suffer a timer's inaccuracy twice.
type rttProxy struct {
	delay    time.Duration // added to each round trip
	own      atomic.Int64  // the proxy's own overhead in ns; see calibrate
	network  string        // network and addr locate Redis
	addr     string
	listener net.Listener
}

// newRTTProxy returns a proxy that listens on a free port. It forwards connections only after run is called.
func newRTTProxy(address string, delay time.Duration) (*rttProxy, error) {
	network, addrs, err := redisurl.Endpoints(address)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for the longer way to Redis: %w", err)
	}
	return &rttProxy{delay: delay, network: network, addr: addrs[0], listener: l}, nil
}

// through returns the Redis URL address, changed so that it leads to the proxy instead of the server.
func (p *rttProxy) through(address string) (string, error) {
	u, err := url.Parse(address)
	if err != nil {
		return "", errors.New("the address cannot be read") // err could reveal a password
	}
	q := u.Query()
	switch u.Scheme {
	case "unix":
		u.Scheme, u.Path = "redis", "/"+q.Get("db")
		q.Del("db")
	case "rediss":
		if q.Get("server_name") == "" {
			q.Set("server_name", u.Hostname())
		}
	}
	u.Host, u.RawQuery = p.listener.Addr().String(), q.Encode()
	return u.String(), nil
}

// run serves until ctx ends, and returns when all connections are closed.
func (p *rttProxy) run(ctx context.Context) {
	var links sync.WaitGroup
	defer links.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { p.listener.Close() })()
	for {
		client, err := p.listener.Accept()
		if ctx.Err() != nil {
			if err == nil {
				client.Close()
			}
			return
		}
		if err != nil { // such as too many open files
			_ = pause(ctx, 10*time.Millisecond) // if ctx has ended, the next round notices it
			continue
		}
		links.Go(func() { p.serve(ctx, client) })
	}
}

// calibrate measures the overhead of the proxy itself, and subtracts it from the delay, so that a round trip grows
// by just the requested time. The client far goes through the proxy, and near does not.
func (p *rttProxy) calibrate(ctx context.Context, far, near redis.UniversalClient) error {
	const trips = 101
	var took [2][]time.Duration
	for range trips {
		for i, rdb := range []redis.UniversalClient{far, near} {
			began := time.Now()
			if err := rdb.Ping(ctx).Err(); err != nil {
				return fmt.Errorf("measure the longer way to Redis: %w", err)
			}
			took[i] = append(took[i], time.Since(began))
		}
	}
	slices.Sort(took[0])
	slices.Sort(took[1])
	own := took[0][trips/2] - took[1][trips/2] - p.delay
	p.own.Store(int64(min(max(own, 0), p.delay)))
	return nil
}

// serve forwards one connection.
func (p *rttProxy) serve(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, p.network, p.addr)
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { client.Close(); server.Close() })()
	var lanes sync.WaitGroup
	lanes.Go(func() {
		// An error ends the connection just as EOF does.
		_, _ = io.Copy(struct{ io.Writer }{server}, struct{ io.Reader }{client})
		hangUp(server)
	})
	held := make(chan chunk, 1024)
	lanes.Go(func() { p.hold(server, held) })
	p.release(client, held)
	client.Close() // necessary if the server ended first
	server.Close()
	for range held { //nolint:revive // what nobody takes any more, until hold has ended
	}
	lanes.Wait()
}

// chunk is some bytes and when to forward them.
type chunk struct {
	bytes []byte
	due   time.Time
}

// hold reads the replies of Redis in chunks, and gives each chunk the time at which it may be forwarded.
func (p *rttProxy) hold(from net.Conn, to chan<- chunk) {
	defer close(to)
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			to <- chunk{bytes.Clone(buf[:n]), time.Now().Add(p.delay - time.Duration(p.own.Load()))}
		}
		if err != nil {
			return
		}
	}
}

// release writes each chunk to the client when its time has come.
func (p *rttProxy) release(to net.Conn, from <-chan chunk) {
	for p := range from {
		precisetimer.SleepUntil(p.due) // never sleeps longer than the delay
		if _, err := to.Write(p.bytes); err != nil {
			return
		}
	}
}

// hangUp tells a server that the client sends no more.
func hangUp(c net.Conn) {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // an error means that it is closed already
	}
}
