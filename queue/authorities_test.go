package queue

import (
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestCATakesCertificatesOrAFile(t *testing.T) {
	t.Chdir(t.TempDir())
	both := certs.Public(testkit.Must(certs.NewAuthority("old")) + testkit.Must(certs.NewAuthority("new")))
	word, want := certs.Inline(both), x509.NewCertPool()
	want.AppendCertsFromPEM([]byte(both))
	for _, file := range []string{"MII-ca.pem", "MIIca"} {
		testkit.Check(t, os.WriteFile(file, []byte(both), 0o600))
	}
	for _, ca := range []string{word, word + "==", " " + word + "\r", `"` + word + `="` + "\r\n", "'" + word + "'", "MII-ca.pem", "MIIca"} {
		for _, address := range []string{"rediss://h?ca=", "rediss+sentinel://h/m?ca="} {
			rdb, err := Connect(address + ca)
			if err != nil {
				t.Fatalf("%q: %v", ca, err)
			}
			if !rdb.Options().TLSConfig.RootCAs.Equal(want) {
				t.Errorf("%q gives other authorities", ca)
			}
			testkit.Check(t, rdb.Close())
		}
	}
	if _, err := Connect("rediss://h?ca=MII-missing.pem"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

func TestErrorsDoNotQuoteTheCertificatesInCA(t *testing.T) {
	t.Parallel()
	word := certs.Inline(testkit.Must(certs.NewAuthority("old")) + testkit.Must(certs.NewAuthority("new")))
	for address, want := range map[string]string{
		"rediss://h?ca=MII":                             "cut or damaged",
		"rediss://h?ca=" + word[:200]:                   "cut or damaged",
		"rediss://h?ca=" + word[:len(word)-8]:           "cut or damaged",
		"rediss://h?ca=" + word[1:]:                     "cut or damaged",
		"rediss://h?ca=" + word[:99] + "." + word[100:]: "cut or damaged",
		"rediss://h?ca=" + word + "&colour=red":         "?ca=...&colour=red",
		"redis://u:p@h?ca=" + word:                      "for rediss:// addresses only",
	} {
		_, err := Connect(address)
		if !errors.Is(err, ErrBadInput) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), word[10:30]) {
			t.Errorf("%.40s: %v, want %q", address, err, want)
		}
	}
}

func TestOnlySentinelsWithTLSTakeMoving(t *testing.T) {
	t.Parallel()
	testkit.Check(t, CheckURL("rediss+sentinel://h/m?moving=tls"))
	for _, address := range []string{"rediss+sentinel://h/m?moving=yes", "redis+sentinel://h/m?moving=tls", "rediss://h?moving=tls", "rediss+cluster://h?moving=tls"} {
		if err := CheckURL(address); err == nil || !strings.Contains(err.Error(), "no such parameter: moving") {
			t.Errorf("%s: %v", address, err)
		}
	}
}
