package webhook

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// recorder stands between the guard and the network. It records each address that the guard lets
// through, and does not connect to it. So a broken guard fails a test and reaches no host.
type recorder struct {
	loopback bool // connect to loopback addresses instead of recording them

	mu    sync.Mutex
	addrs []string
}

var errRecorded = errors.New("the dialer of the tests does not connect")

func (r *recorder) connect(guarded *net.Dialer, ctx context.Context, network, address string) (net.Conn, error) {
	d := *guarded
	d.ControlContext = func(ctx context.Context, network, address string, raw syscall.RawConn) error {
		if guarded.ControlContext != nil {
			if err := guarded.ControlContext(ctx, network, address, raw); err != nil {
				return err
			}
		}
		if r.loopback && netip.MustParseAddrPort(address).Addr().IsLoopback() {
			return nil
		}
		return r.record(address)
	}
	if d.Resolver == nil { // the hosts file only
		d.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, r.record("a name server, for " + address)
		}}
	}
	return d.DialContext(ctx, network, address)
}

func (r *recorder) record(address string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addrs = append(r.addrs, address)
	return errRecorded
}

// take returns the record and empties it.
func (r *recorder) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	addrs := r.addrs
	r.addrs = nil
	return addrs
}

// handler returns a Handler that dials through r. The record must be empty when the test ends.
func (r *recorder) handler(t testing.TB, o Options) *Handler {
	t.Helper()
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	h, err := New(o)
	testkit.Check(t, err)
	h.guard.connect = r.connect
	h.transport.DialContext = h.guard.dial // even if New forgot it, which TestNewInstallsTheGuard checks
	t.Cleanup(func() {
		h.Close()
		if addrs := r.take(); len(addrs) > 0 {
			t.Errorf("the guard let these through: %q", addrs)
		}
	})
	return h
}

// handler returns a Handler that may deliver to this machine unless o says otherwise.
func handler(t testing.TB, o Options) *Handler {
	t.Helper()
	if o.Allow == nil {
		o.Allow = loopback
	}
	return (&recorder{loopback: true}).handler(t, o)
}

// strict returns a Handler without allowed networks, whose dialer only records.
func strict(t testing.TB, o Options) *Handler {
	t.Helper()
	return new(recorder).handler(t, o)
}

func TestAnAddressThatPassesTheGuardIsOnlyRecorded(t *testing.T) {
	t.Parallel()
	inside, dialer := listen(t, "127.0.0.1:0"), new(recorder)
	address := inside.Addr().String()
	try(t, dialer.handler(t, Options{Allow: loopback}), Request{URL: "http://" + address})
	if got := dialer.take(); !slices.Equal(got, []string{address}) {
		t.Errorf("recorded %q, want %s", got, address)
	}
	inside.untouched(t)
}

func TestNewInstallsTheGuard(t *testing.T) {
	t.Parallel()
	inside := listen(t, "127.0.0.1:0")
	h := testkit.Must(New(Options{Logger: slog.New(slog.DiscardHandler)}))
	defer h.Close()
	if v := try(t, h, Request{URL: "http://" + inside.Addr().String()}); v.fate != discarded {
		t.Errorf("fate %v, %v", v.fate, v.err)
	}
	inside.untouched(t)
}
