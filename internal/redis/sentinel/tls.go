package sentinel

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
)

// An operator can switch running machines from plain connections to TLS, one machine after the other. Meanwhile
// some ports speak TLS and others do not, and a client must reach them all. So with Address.MovingToTLS, the client
// tests each port before it uses it. This file has that test, the ordinary TLS dial, and the checks that recognize
// the usual TLS errors, so that messages can name their cause.

func (h *Handle) dialTLS(ctx context.Context, addr string) (net.Conn, error) {
	connect := func(c *tls.Config) (net.Conn, error) { return (&tls.Dialer{Config: c}).DialContext(ctx, "tcp", addr) }
	if h.address.DialTLS == nil {
		return connect(h.server.TLSConfig)
	}
	return h.address.DialTLS(h.server.TLSConfig, connect)
}

// dialEither returns a plain connection if the port answers a plain PING, and otherwise connects with TLS. The PING
// comes first, because a TLS port refuses it at once, whereas a plain port may leave a TLS handshake unanswered. An
// attacker on the network can force a plain connection, so this is only for the time of the switch.
func (h *Handle) dialEither(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	isPlain := answersPing(conn)
	if !stop() {
		return nil, dialError(ctx.Err())
	}
	if isPlain {
		return conn, nil
	}
	_ = conn.Close()
	return h.dialTLS(ctx, addr)
}

// answersPing reports whether a plain PING gets a reply of Redis. It does not log in, so an error such as NOAUTH
// counts as a reply.
func answersPing(conn net.Conn) bool {
	if _, err := io.WriteString(conn, "*1\r\n$4\r\nPING\r\n"); err != nil {
		return false
	}
	line, err := bufio.NewReader(conn).ReadSlice('\n')
	return err == nil && (line[0] == '+' || line[0] == '-')
}

func isWrongAuthority(err error) bool { return errors.As(err, new(x509.UnknownAuthorityError)) }

func isExpired(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}

// hungUp reports whether the Sentinel has closed the connection, as a TLS port does to a plain client.
func (a answer) hungUp() bool {
	return errors.Is(a.err, io.EOF) || errors.Is(a.err, netio.ErrReset)
}
