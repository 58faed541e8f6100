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

// useTLS makes an authority, as "kelpie machines apply" does, unless Redis was built without TLS.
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

// caFile is for the address of Redis.
func (t *Three) caFile() string { return filepath.Join(t.Dir, "ca.pem") }

// HasTLS reports that Redis and the Sentinels use TLS, and the user peer.
func (t *Three) HasTLS() bool { return t.authority != "" }

// addTLS adds to the files of /etc/kelpie-redis.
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
