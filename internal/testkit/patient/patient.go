// Package patient keeps calls to a test's Redis from timing out because the machine is busy.
//
// Package redistest marks the address of each server, except while a test has paused it. A late reply
// from a marked address proves nothing, so a call to it waits for up to two minutes, whatever deadline it
// has. That holds for the clients of redistest and those of the product, also in a process that runs
// the test program again. Calls to other addresses time out as usual.
//
// It is only on if testkit.PatientEnv names a folder for the marks. "make test" sets that with -short.
package patient

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Limit is how long a call waits.
const Limit = 2 * time.Minute

// folder is new in each run. With package os, Go would notice that, and keep no result of a test.
var folder, _ = syscall.Getenv(testkit.PatientEnv)

func init() { netio.OnRedisClient = func(rdb any) { Client(rdb.(*redis.Client)) } }

// IsOn is false in virtual time too, where no reply is late by chance.
func IsOn() bool { return folder != "" && netio.Virtual == nil }

// Env returns the variable for a process that does not inherit the environment.
func Env() string { return testkit.PatientEnv + "=" + folder }

// Mark says whether the server at addr is expected to answer.
func Mark(addr string, answers bool) {
	switch path := string(markOf(addr)); {
	case !IsOn():
	case answers:
		testkit.NoError(os.WriteFile(path, nil, 0o600))
	default:
		_ = os.Remove(path) // it may have had no mark
	}
}

// MarkDuring marks an address, such as that of a proxy, until t ends.
func MarkDuring(t testing.TB, addr string) {
	Mark(addr, true)
	t.Cleanup(func() { Mark(addr, false) })
}

// Client makes a client patient while its address is marked.
func Client(rdb *redis.Client) *redis.Client {
	if IsOn() {
		rdb.AddHook(markOf(rdb.Options().Addr))
	}
	return rdb
}

// mark is the path of one, and a hook of go-redis.
type mark string

func markOf(addr string) mark { return mark(filepath.Join(folder, url.PathEscape(addr))) }

func (m mark) isSet() bool { return syscall.Access(string(m), syscall.F_OK) == nil }

func (m mark) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := next(ctx, network, addr)
		if os.IsTimeout(err) && m.isSet() {
			c, err = next(context.WithoutCancel(ctx), network, addr)
		}
		switch c := c.(type) {
		case *net.TCPConn:
			return socket{conn{c, m}, c}, nil
		case *net.UnixConn:
			return socket{conn{c, m}, c}, nil
		case *tls.Conn:
			if err == nil {
				return conn{c, m}, nil
			}
		}
		return c, err
	}
}

func (m mark) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return next(m.relax(ctx), cmd) }
}

func (m mark) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return next(m.relax(ctx), cmds) }
}

// relax removes the deadline. It keeps a cancelled context, so that its call still fails.
func (m mark) relax(ctx context.Context) context.Context {
	if _, has := ctx.Deadline(); !has || errors.Is(ctx.Err(), context.Canceled) || !m.isSet() {
		return ctx
	}
	return context.WithoutCancel(ctx)
}

// conn extends its deadlines while the mark is set.
type conn struct {
	net.Conn
	mark mark
}

// socket also lets go-redis see whether an idle connection is still open.
type socket struct {
	conn
	syscall.Conn
}

func (c conn) Read(p []byte) (int, error)  { return c.repeat(c.Conn.Read, p) }
func (c conn) Write(p []byte) (int, error) { return c.repeat(c.Conn.Write, p) }

func (c conn) repeat(transfer func([]byte) (int, error), p []byte) (done int, _ error) {
	for began := time.Now(); ; {
		n, err := transfer(p[done:])
		done += n
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) > Limit || !c.mark.isSet() {
			return done, err
		}
		_ = c.SetDeadline(time.Now().Add(time.Second)) // after an error the transfer fails too
	}
}
