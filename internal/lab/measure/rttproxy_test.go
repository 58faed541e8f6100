package measure

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestALongerWayDelaysAndDoesNotSlow(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		w := &rttProxy{delay: 5 * time.Millisecond}
		server, from := net.Pipe()
		to, client := net.Pipe()
		held := make(chan chunk, 1024)
		var lanes sync.WaitGroup
		lanes.Go(func() { w.hold(from, held) })
		lanes.Go(func() { w.release(to, held); to.Close() })
		began := time.Now()
		lanes.Go(func() {
			for range 500 { // one after the other, without an answer
				_, _ = server.Write([]byte("x"))
			}
			time.Sleep(time.Millisecond) // virtual
			_, _ = server.Write([]byte("y"))
			server.Close()
		})
		var got strings.Builder
		buf := make([]byte, 1)
		var last time.Duration
		for {
			if _, err := client.Read(buf); err != nil {
				break
			}
			got.Write(buf)
			switch last = time.Since(began); {
			case buf[0] == 'x' && last != 5*time.Millisecond, buf[0] == 'y' && last != 6*time.Millisecond:
				t.Fatalf("byte %d, %q, came after %v", got.Len(), buf, last)
			}
		}
		if want := strings.Repeat("x", 500) + "y"; got.String() != want {
			t.Errorf("%d bytes came, want %d in order", got.Len(), len(want))
		}
		lanes.Wait()
	})
}

func TestEveryReplyTakesTheLongerWay(t *testing.T) {
	t.Parallel()
	s := redistest.Shared(t)
	w, err := newRTTProxy(s.URL(), 20*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() { w.run(ctx) })
	defer serving.Wait()
	defer cancel()
	address, err := w.through(s.URL())
	if err != nil {
		t.Fatal(err)
	}
	rdb, err := queue.Connect(address)
	if err != nil {
		t.Fatal(err)
	}
	defer rdb.Close()
	for range 3 {
		began := time.Now()
		if err := rdb.Ping(ctx).Err(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 20*time.Millisecond {
			t.Errorf("PING took %v, want at least 20 ms", took)
		}
	}
	near, err := queue.Connect(s.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	if err := w.calibrate(ctx, rdb, near); err != nil {
		t.Fatal(err)
	}
	if own := w.own.Load(); own <= 0 || own > w.delay.Nanoseconds() {
		t.Errorf("%d ns of the delay are the proxy's own, want some", own)
	}
}

func TestTheAddressLeadsThroughTheWay(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	here := l.Addr().String()
	for name, tt := range map[string]struct{ address, want string }{
		"a plain one":                       {"redis://user:word@example:6379/3", "redis://user:word@" + here + "/3"},
		"a certificate keeps its name":      {"rediss://example:6379?ca=/a", "rediss://" + here + "?ca=%2Fa&server_name=example"},
		"or the name that was given":        {"rediss://10.0.0.1:1?server_name=r", "rediss://" + here + "?server_name=r"},
		"a socket with a database":          {"unix:///run/redis.sock?db=2", "redis://" + here + "/2"},
		"a socket with a name and password": {"unix://user:word@/run/redis.sock", "redis://user:word@" + here + "/"},
	} {
		t.Run(name, func(t *testing.T) {
			w := &rttProxy{listener: l}
			got, err := w.through(tt.address)
			if err != nil || got != tt.want {
				t.Errorf("through = %q, %v, want %q", got, err, tt.want)
			}
			if err := redisurl.CheckURL(got); err != nil {
				t.Errorf("%q: %v", got, err)
			}
		})
	}
}
