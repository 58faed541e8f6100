package redisurl

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
)

// This file handles the parameter ca of a Redis address, which names the certificate authorities to trust. Its
// value is a file name (ca=/etc/redis/ca.pem) or the certificates themselves (ca=MII...). A file is read again
// when a server presents a certificate that cannot be verified, so that the authority can be replaced while the
// program runs.

// inlineCA matches certificates that are written in an address, so that error messages can leave them out. The
// match stops at an @, because redact needs the @ to find the end of a password.
var inlineCA = regexp.MustCompile(`([?&]ca=)[^&@/]{64,}`)

// restorePlus undoes what an address does to the text of a PEM file: each + that is not escaped arrives as a space.
var restorePlus = strings.NewReplacer(" CERTIFICATE-----", " CERTIFICATE-----", " ", "+")

// authorities contains the certificates of the parameter ca. It is safe for concurrent use.
type authorities struct {
	file    string                        // "" if the address contains the certificates themselves
	first   *x509.CertPool                // as first read; a tls.Config with these RootCAs got them from the address
	current atomic.Pointer[x509.CertPool] // as last read
}

// readAuthorities reads the parameter ca: the name of a file, or the certificates themselves.
func readAuthorities(ca string) (*authorities, error) {
	if strings.Contains(ca, "-----BEGIN") {
		ca = restorePlus.Replace(strings.TrimSpace(ca))
	}
	pool, file, err := certs.Authorities(ca)
	a := &authorities{file: file, first: pool}
	a.current.Store(pool)
	return a, err
}

// dial calls connect with a TLS configuration that trusts the current authorities. If the server's certificate
// cannot be verified, dial reads the file again, and retries once if the file has changed. a may be nil.
func (a *authorities) dial(config *tls.Config, connect func(*tls.Config) (net.Conn, error)) (net.Conn, error) {
	if !a.isFileOf(config) {
		return connect(config)
	}
	with := func(pool *x509.CertPool) (net.Conn, error) {
		c := config.Clone()
		c.RootCAs = pool
		return connect(c)
	}
	known := a.current.Load()
	conn, err := with(known)
	if _, isRefused := errors.AsType[*tls.CertificateVerificationError](err); !isRefused {
		return conn, err
	}
	pool, _, fault := certs.Authorities(a.file)
	if pool != nil && !pool.Equal(known) {
		a.current.Store(pool)
		conn, err = with(pool)
	}
	if err != nil && fault != nil {
		return nil, fmt.Errorf("%w; %v", err, fault)
	}
	return conn, err
}

// explainUnknown returns the message for a server whose certificate comes from an unknown authority. The message
// says where the trusted authorities were set: in the address, or in the program's own config. a may be nil.
func (a *authorities) explainUnknown(config *tls.Config) string {
	const text = "the certificate of the server is not from an authority in "
	isOfAddress := a != nil && config != nil && config.RootCAs == a.first
	if config != nil && config.RootCAs != nil && !isOfAddress {
		return text + "RootCAs of the program's tls.Config"
	}
	return text + "ca of the Redis address (without ca: of the system); take the current address"
}

// isFileOf reports whether config trusts the authorities that were read from a's file. That is not the case if
// the program has put its own authorities into config.
func (a *authorities) isFileOf(config *tls.Config) bool {
	return a != nil && a.file != "" && config != nil && config.RootCAs == a.first
}

// setDialer changes o, the options for one server, so that its connections are made through a.dial. That is needed
// only if the program has set a Dialer, or if the authorities come from a file. a may be nil.
func (a *authorities) setDialer(o *redis.Options) {
	if o.Dialer != nil {
		adaptDialer(o, a)
		return
	}
	if !a.isFileOf(o.TLSConfig) {
		return
	}
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		return a.dial(o.TLSConfig, func(c *tls.Config) (net.Conn, error) {
			return redis.NewDialer(&redis.Options{DialTimeout: o.DialTimeout, TLSConfig: c})(ctx, network, addr)
		})
	}
}
