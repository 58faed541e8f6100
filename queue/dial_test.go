package queue

import (
	"errors"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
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
