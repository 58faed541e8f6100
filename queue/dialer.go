package queue

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"reflect"

	"github.com/redis/go-redis/v9"
)

// This file keeps a program's changes to the options of go-redis from turning TLS off. Without it, two changes
// would send the password of a rediss:// address in clear: clearing TLSConfig, and setting a Dialer, because
// go-redis ignores TLSConfig once it has a dialer.

// applyTuning lets the program's functions change o. If the address asks for TLS, o still has a TLSConfig
// afterwards.
func applyTuning(o *redis.Options, tune []func(*redis.Options)) {
	ofAddress := o.TLSConfig
	for _, t := range tune {
		t(o)
	}
	o.TLSConfig = cmp.Or(o.TLSConfig, ofAddress)
}

// secureDialer makes the program's dialer in o respect o.TLSConfig: the new dialer adds TLS to each connection
// that lacks it. secureDialer does nothing unless o has both a dialer and a TLSConfig. trusted may be nil.
func secureDialer(o *redis.Options, trusted *authorities) {
	dial, config := o.Dialer, o.TLSConfig
	if dial == nil || config == nil {
		return
	}
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		return trusted.dial(config, func(c *tls.Config) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if err != nil || hasTLS(conn) {
				return conn, err
			}
			return addTLS(ctx, conn, addr, c)
		})
	}
}

// hasTLS reports whether conn is a TLS connection, or embeds one as its net.Conn. Embedding is how a dialer
// usually wraps a connection, for example to count its bytes.
func hasTLS(conn net.Conn) bool {
	if _, ok := conn.(interface{ ConnectionState() tls.ConnectionState }); ok {
		return true
	}
	wrapper := reflect.Indirect(reflect.ValueOf(conn))
	if wrapper.Kind() != reflect.Struct {
		return false
	}
	for field, value := range wrapper.Fields() {
		if field.Anonymous && field.Type == reflect.TypeFor[net.Conn]() {
			inner, _ := reflect.TypeAssert[net.Conn](value)
			return hasTLS(inner)
		}
	}
	return false
}

// addTLS makes the TLS handshake on conn, and closes conn if that fails. Unless config names a server, the
// certificate must name the host in addr.
func addTLS(ctx context.Context, conn net.Conn, addr string, config *tls.Config) (net.Conn, error) {
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr) // without a name, the handshake fails and says so
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("add TLS to the connection from the program's Dialer, which is no *tls.Conn: %w", err)
	}
	return secure, nil
}
