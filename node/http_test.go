package node

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestTheGaugesOfACertificateFollowItsRenewal(t *testing.T) {
	t.Parallel()
	h, path := newTestCluster(t), filepath.Join(t.TempDir(), "both.pem")
	issue := func(left time.Duration) {
		public, private, err := ed25519.GenerateKey(nil)
		testkit.Check(t, err)
		now := time.Now()
		c := &x509.Certificate{NotBefore: now.Add(-left), NotAfter: now.Add(left)}
		cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: testkit.Must(x509.CreateCertificate(rand.Reader, c, c, public, private))})
		key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: testkit.Must(x509.MarshalPKCS8PrivateKey(private))})
		testkit.Check(t, os.WriteFile(path, append(cert, key...), 0o600))
	}
	issue(time.Hour)
	c := h.config("a")
	c.HTTP, c.HTTPCert, c.HTTPKey = "127.0.0.1:0", path, path
	n := h.startWorking(c)
	await := func(want time.Duration) {
		eventually(t, patience, "the gauges are right", func() bool {
			left, _ := n.gauge(t, "kelpie_http_certificate_left_seconds")
			life, _ := n.gauge(t, "kelpie_http_certificate_lifetime_seconds")
			return left <= want.Seconds() && left > want.Seconds()-60 && life == 2*want.Seconds()
		})
	}
	await(time.Hour)
	issue(48 * time.Hour)
	await(48 * time.Hour)
}
