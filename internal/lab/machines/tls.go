package machines

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/machine"
)

// Real installations can encrypt the traffic to Redis and the Sentinels, and the chaos runs should test that setup.
// So the simulated machines use TLS by default, with certificates from an authority that is made for the run. If
// the installed Redis was built without TLS, the run uses plain TCP instead.

// useTLS creates a certificate authority, as "kelpie machines apply" does. It does nothing if Redis was built
// without TLS.
func (t *Three) useTLS(ctx context.Context) (err error) {
	if help, _ := exec.CommandContext(ctx, "redis-cli", "--help").CombinedOutput(); !bytes.Contains(help, []byte("--tls")) {
		return nil
	}
	if t.authority, err = certs.NewAuthority("Redis"); err != nil {
		return err
	}
	if err := os.MkdirAll(t.Dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(t.caFile(), []byte(certs.Public(t.authority)), 0o600)
}

// caFile returns the path of the authority's certificate, which clients name in the URL of Redis.
func (t *Three) caFile() string { return filepath.Join(t.Dir, "ca.pem") }

// HasTLS reports whether Redis and the Sentinels use TLS. They then also have the user "peer", as which they log in
// to each other.
func (t *Three) HasTLS() bool { return t.authority != "" }

// addTLS adds the certificates and the user "peer" to files, which holds the contents of /etc/kelpie-redis by file
// name.
func (m *Machine) addTLS(files map[string]string) (err error) {
	if m.authority == "" {
		return nil
	}
	files["secure"], files["peer.password"], files["ca.pem"] = "", m.password, certs.Public(m.authority)
	files["users.acl"] += fmt.Sprintf("\nuser peer on >%s %s", m.password, machine.PeerInRedis)
	files["sentinel.acl"] += fmt.Sprintf("\nuser peer on >%s %s", m.password, machine.PeerInSentinel)
	files["redis.pem"], err = certs.Issue(m.authority, m.IP)
	return err
}

func (m *Machine) tlsConfig() *tls.Config {
	if m.authority == "" {
		return nil
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(m.authority))
	return &tls.Config{RootCAs: roots, ServerName: m.IP}
}
