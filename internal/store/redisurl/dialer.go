package redisurl

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
)

// This file combines two sources of options for go-redis: the address, and a program's changes. Without it, a new
// tls.Config would drop the parameter ca. And two changes would send the password of a rediss:// address in clear:
// clearing TLSConfig, and setting a Dialer, because go-redis ignores TLSConfig once it has a dialer.

// applyTuning lets the program's functions change o. What they leave empty in TLSConfig then comes from the address.
func applyTuning(o *redis.Options, tune []func(*redis.Options)) {
	ofAddress := o.TLSConfig.Clone()
	for _, t := range tune {
		t(o)
	}
	if ofAddress == nil {
		return
	}
	c := cmp.Or(o.TLSConfig, ofAddress).Clone() // the program may share its own
	c.ServerName = cmp.Or(c.ServerName, ofAddress.ServerName)
	if c.RootCAs == nil { // a program that names its own authorities wants them checked
		c.RootCAs, c.InsecureSkipVerify = ofAddress.RootCAs, c.InsecureSkipVerify || ofAddress.InsecureSkipVerify
	}
	if len(c.Certificates) == 0 && c.GetClientCertificate == nil {
		c.GetClientCertificate = ofAddress.GetClientCertificate
	}
	o.TLSConfig = c
}

// adaptDialer makes the program's dialer in o fit for Kelpie. The new dialer adds TLS to each connection that lacks
// it, if o has a TLSConfig. It also adds deadlines, which a connection through SSH lacks. trusted may be nil.
func adaptDialer(o *redis.Options, trusted *authorities) {
	dial, config := o.Dialer, o.TLSConfig
	if dial == nil {
		return
	}
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		return trusted.dial(config, func(c *tls.Config) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			if c == nil || netio.HasTLS(conn) {
				return netio.WithDeadlines(conn), nil
			}
			return addTLS(ctx, netio.WithDeadlines(conn), addr, c)
		})
	}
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
