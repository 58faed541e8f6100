package conformance

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// The certificates are those of "kelpie machines": ECDSA, valid from 1970, and for an IP address.
func TestKelpieCATakesCertificatesAndAWrongAuthorityIsNamed(t *testing.T) {
	testkit.Slow(t)
	const refusal = "not from an authority in KELPIE_CA"
	ours, other := testkit.Must(certs.NewAuthority("ours")), testkit.Must(certs.NewAuthority("other"))
	pem := []byte(testkit.Must(certs.Issue(ours, "127.0.0.1")))
	each(t, func(s *site) {
		s.proxy = newProxy(s.T, s.cluster, testkit.Must(tls.X509KeyPair(pem, pem)))
		for _, ca := range []any{nil, certs.Inline(other)} {
			a := s.client(object{"ca_variable": ca, "retry_ms": 500}).wantError("", "enqueue", object{"job": anyJob})
			if !strings.Contains(a.Message, refusal) {
				s.Errorf("the error does not name the authority: %s", a)
			}
			w := s.worker(object{"ca_variable": ca})
			w.awaitOutput("a warning about the authority", func() bool { return strings.Contains(w.logText(), refusal) })
			w.kill()
		}
		both := object{"ca_variable": certs.Inline(other + ours)}
		w, g := s.worker(both), s.newGate()
		id := s.client(both).enqueue(object{"kind": "sleep", "payload": object{"until": g}, "keep_result": true})
		w.await("start", id)
		s.awaitHeartbeats(s.lastLease(id), 1)
		s.open(g)
		s.wantOneRun(w, id)
	})
}

func TestRow45ARenewedFileOfAuthoritiesIsReadAgain(t *testing.T) {
	testkit.Slow(t)
	ours, old := testkit.Must(certs.NewAuthority("ours")), testkit.Must(certs.NewAuthority("old"))
	pem := []byte(testkit.Must(certs.Issue(ours, "127.0.0.1")))
	each(t, func(s *site) {
		s.proxy = newProxy(s.T, s.cluster, testkit.Must(tls.X509KeyPair(pem, pem)))
		file := filepath.Join(s.group.Dir(), "ca.pem")
		s.check(os.WriteFile(file, []byte(certs.Public(old)), 0o600))
		w, c := s.worker(object{"ca_variable": file}), s.client(object{"ca_variable": file, "retry_ms": 500})
		c.wantError("", "enqueue", object{"job": anyJob})
		w.awaitOutput("a warning about the authority", func() bool { return strings.Contains(w.logText(), "not from an authority") })

		s.check(os.WriteFile(file, []byte(certs.Public(old+ours)), 0o600))
		s.eventually("an enqueue", func() bool { return c.try("enqueue", object{"job": anyJob}).Error == "" })
		s.wantWorking()
	})
}
