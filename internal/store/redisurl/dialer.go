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

// The options of go-redis come from two sources: the address, and the functions with which a program tunes them.
// This file keeps the program's changes from undoing the TLS settings of the address. Without it, a program that
// sets its own tls.Config would lose the parameter ca. A program that clears TLSConfig or sets a Dialer would even
// send the password of a rediss:// address unencrypted, because go-redis ignores TLSConfig once it has a Dialer.

// applyTuning calls the program's functions on o. It then fills each TLS setting that they have left empty with the
// value from the address.
func applyTuning(o *redis.Options, tune []func(*redis.Options)) {
	ofAddress := o.TLSConfig.Clone()
	for _, t := range tune {
		t(o)
	}
	if ofAddress == nil {
		return
	}
	c := cmp.Or(o.TLSConfig, ofAddress).Clone() // a copy, because the program may use its tls.Config elsewhere
	c.ServerName = cmp.Or(c.ServerName, ofAddress.ServerName)
	if c.RootCAs == nil { // a program that names its own authorities wants them checked
		c.RootCAs, c.InsecureSkipVerify = ofAddress.RootCAs, c.InsecureSkipVerify || ofAddress.InsecureSkipVerify
	}
	if len(c.Certificates) == 0 && c.GetClientCertificate == nil {
		c.GetClientCertificate = ofAddress.GetClientCertificate
	}
	o.TLSConfig = c
}

// adaptDialer wraps the Dialer that the program has set in o, if there is one. If o has a TLSConfig, the wrapper
// adds TLS to each connection that lacks it. It also adds support for deadlines, which a connection through SSH
// lacks. trusted may be nil.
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
