package node

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

func TestTheGaugesOfACertificateFollowItsRenewal(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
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
	})
}

func TestANodeDescribesTheTokensThatNeedAnOperator(t *testing.T) {
	t.Parallel()
	dir, expires := t.TempDir(), time.Now().UTC().Add(time.Hour).Truncate(time.Second)
	secret, line := access.NewToken(access.Caller{Name: "shop", Roles: access.Roles, Queues: []string{"*"}, Expires: expires})
	h := newTestCluster(t)
	c := h.config("a")
	c.HTTP, c.HTTPTokens, c.HTTPPlain = "127.0.0.1:0", filepath.Join(dir, "tokens"), true
	testkit.Check(t, os.WriteFile(c.HTTPTokens, []byte(line), 0o600))
	n := testkit.Must(New(c))
	guard := testkit.Must(n.apiSource(nil)).Guard
	testkit.Bubble(t, func(t *testing.T) {
		time.Sleep(time.Until(expires.Add(-time.Hour)))
		defer n.reportTokens(guard)()
		described := func() string {
			time.Sleep(2 * tokenReportInterval)
			r := httptest.NewRequest(http.MethodGet, "/v1/queues", nil) // from another machine
			r.Header.Set("Authorization", "Bearer "+secret)
			if !guard.AdmitsPlain(r) {
				t.Error("HTTPPlain has no effect")
			}
			return string(testkit.Must(json.Marshal(n.describe())))
		}
		described()
		want := `"plain_tokens":["shop"],"expiring_tokens":{"shop":"` + expires.Format(time.RFC3339) + `"}`
		if first, second := described(), described(); !strings.Contains(first, want) || second != first {
			t.Errorf("%s\nthen %s\nwant both with %s", first, second, want)
		}
		testkit.Check(t, os.WriteFile(c.HTTPTokens, nil, 0o600))
		if text := described(); strings.Contains(text, "_tokens") {
			t.Errorf("after the revocation: %s", text)
		}
	})
}
