package secrets

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// newSecureHost has certificates that end at a time, or never if that is zero.
func newSecureHost(t *testing.T, end time.Time) Host {
	h := newHost(t)
	testkit.Check(t, h.Install(ownAddress))
	if end.IsZero() {
		return h
	}
	for _, a := range authorities {
		signer := testkit.EndingAt(h.read(a.signer), end)
		testkit.Check(t, h.write(a.signer, signer))
		testkit.Check(t, h.write(a.trusted, certs.Public(signer)))
	}
	testkit.Check(t, h.issue(forRedis, ownAddress, h, redisCertificate))
	testkit.Check(t, h.Install(ownAddress))
	return h
}

func (h Host) renewFrom(t *testing.T, source Host) {
	for range 2 { // as after an interruption
		testkit.Check(t, h.Renew(ownAddress, testkit.Must(source.Authorities())))
		testkit.Check(t, h.RenewNode(ownAddress, testkit.Must(source.ForNode(ownAddress))))
		h.wantFacts(t, "authorities")
	}
}

func (h Host) wantFacts(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(h.Check(ownAddress), " "); got != want {
		t.Errorf("the facts are %q, want %q", got, want)
	}
}

func TestNewCertificatesHaveNoEnd(t *testing.T) {
	t.Parallel()
	h := newSecureHost(t, time.Time{})
	h.wantFacts(t, "authorities")
	for certificate, trusted := range map[file]file{redisCertificate: forRedis.trusted, nodeCertificate: nodeAuthorities} {
		if end := testkit.Must(certs.Verify(h.read(certificate), h.read(trusted), ownAddress)); end.Year() != 9999 {
			t.Errorf("%s ends at %v", certificate.path, end)
		}
	}
}

func TestExpiredCertificatesAreIssuedAnew(t *testing.T) {
	t.Parallel()
	h := newSecureHost(t, time.Now().Add(-time.Hour))
	h.wantFacts(t, "authorities bad-redis-cert bad-node-cert")
	h.renewFrom(t, h)
	for _, a := range authorities {
		if trusted := h.read(a.trusted); !strings.Contains(h.read(variablesFile), certs.Inline(trusted)) || trusted != certs.Valid(trusted) {
			t.Errorf("the variables lack the valid authority of %s", a.purpose)
		}
	}
}

func TestADamagedCertificateIsIssuedAnewAndNoVariableChanges(t *testing.T) {
	t.Parallel()
	source := newSecureHost(t, time.Now().AddDate(5, 0, 0))
	for f, want := range map[file]string{
		redisCertificate: "authorities bad-redis-cert", forRedis.trusted: "authorities bad-redis-cert", forHTTP.trusted: "authorities bad-redis-cert",
		forRedis.signer: "bad-redis-cert", nodeCertificate: "authorities bad-node-cert", nodeAuthorities: "authorities bad-node-cert",
	} {
		text := source.read(f)
		for _, damaged := range []string{"", text[:len(text)*3/4], strings.Repeat("\x00", len(text))} {
			h := Host(t.TempDir())
			testkit.Check(t, os.CopyFS(string(h), os.DirFS(string(source))))
			testkit.Check(t, h.write(f, damaged))
			h.wantFacts(t, want)
			if f == forRedis.signer {
				h.renewFrom(t, source)
			} else {
				h.renewFrom(t, h)
			}
			if h.read(variablesFile) != source.read(variablesFile) || h.read(nodeAddress) != source.read(nodeAddress) {
				t.Errorf("the renewal of %s has changed the variables", f.path)
			}
		}
	}
}

func TestACertificateOfTheOperatorIsLeftAlone(t *testing.T) {
	t.Parallel()
	key := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	expired := &x509.Certificate{Subject: pkix.Name{CommonName: "Example CA"}, NotAfter: time.Unix(1, 0)}
	own := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: testkit.Must(x509.CreateCertificate(rand.Reader, expired, expired, key.Public(), key))}))
	h := newSecureHost(t, time.Time{})
	testkit.Check(t, h.write(nodeCertificate, own))
	testkit.Check(t, h.write(redisCertificate, own))
	h.wantFacts(t, "authorities")
	h.renewFrom(t, h)
	if h.read(nodeCertificate) != own || h.read(redisCertificate) != own {
		t.Error("it was replaced")
	}
}
