package queue

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// now asks a server behind an address for its time, with a connection of its own.
func now(t *testing.T, address string) error {
	t.Helper()
	rdb, err := Connect(address)
	if err != nil {
		t.Fatal(err)
	}
	defer rdb.Close()
	c, err := New(rdb, Options{Prefix: "p"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.store.Now(t.Context())
	return err
}

// Redis says why it takes no connection, and closes it before it has read anything.
func TestARedisWithoutAFreeConnectionIsBusy(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	// This connection stays open and takes the only place.
	if err := server.Client(t).ConfigSet(t.Context(), "maxclients", "1").Err(); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		err := now(t, server.URL())
		if !errors.Is(err, ErrBusy) || IsUnknown(err) || !strings.Contains(err.Error(), "max number of clients") {
			t.Fatalf("%v, want ErrBusy", err)
		}
	}
}

func TestTLSOnOneSideOnlyIsNamed(t *testing.T) {
	t.Parallel()
	plain := redistest.Shared(t).Addr()
	if err := now(t, "rediss://"+plain+"?dial_timeout=300ms"); !errors.Is(err, ErrNoTLS) || !errors.Is(err, ErrUnreachable) || IsUnknown(err) {
		t.Errorf("rediss:// for a Redis without TLS: %v", err)
	}
	secure := secureFront(t, newAuthority(t, "ours")).Addr().String()
	for range 5 {
		if err := now(t, "redis://"+secure); !errors.Is(err, ErrWantsTLS) || !errors.Is(err, ErrUnreachable) {
			t.Fatalf("redis:// for a Redis with TLS: %v", err)
		}
	}
}

// A frozen Redis accepts a connection, but does not answer the handshake.
func TestAFirstEnqueueRepeatsALateTLSHandshake(t *testing.T) {
	t.Parallel()
	a, frozen := newAuthority(t, "ours"), testkit.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer frozen.Close()
	a.issue("client", "client-one")
	query := "?server_name=redis.test&ca=" + a.file("ca.crt") + "&cert=" + a.file("client.crt") + "&key=" + a.file("client.key")
	var dials atomic.Int32
	rdb := testkit.Must(Connect("rediss://"+secureFront(t, a).Addr().String()+query, func(o *redis.Options) {
		dial := redis.NewDialer(o)
		o.DialTimeout = 300 * time.Millisecond
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if dials.Add(1) <= 2 { // package patient repeats one dial
				addr = frozen.Addr().String()
			}
			return dial(ctx, network, addr)
		}
	}))
	defer rdb.Close()
	c := testkit.Must(New(rdb, Options{Prefix: redistest.Prefix(t), Patience: time.Minute}))
	defer c.Close()
	_, err := c.Enqueue(t.Context(), Request{Kind: "k"})
	testkit.Check(t, err)
}
