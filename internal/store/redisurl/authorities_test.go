package redisurl

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/patient"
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
		"rediss://h?ca=MII":                             "is no whole certificate",
		"rediss://h?ca=" + word[:200]:                   "is no whole certificate",
		"rediss://h?ca=" + word[:len(word)-8]:           "is no whole certificate",
		"rediss://h?ca=" + word[1:]:                     "is no whole certificate",
		"rediss://h?ca=" + word[:99] + "." + word[100:]: "is no whole certificate",
		"rediss://h?ca=" + word + "&colour=red":         "?ca=...&colour=red",
		"redis://u:p@h?ca=" + word:                      "for rediss:// addresses only",
	} {
		_, err := Connect(address)
		if !errors.Is(err, jobdata.ErrBadInput) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), word[100:120]) {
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

func TestCATakesTheUsualFormsOfACertificate(t *testing.T) {
	t.Parallel()
	first, second := certs.Public(testkit.Must(certs.NewAuthority("old"))), certs.Public(testkit.Must(certs.NewAuthority("new")))
	both, want := first+second, x509.NewCertPool()
	want.AppendCertsFromPEM([]byte(both))
	der := testkit.Must(base64.RawURLEncoding.DecodeString(certs.Inline(both)))
	file := func(content string) string {
		name := filepath.Join(t.TempDir(), "ca")
		testkit.Check(t, os.WriteFile(name, []byte(content), 0o600))
		return name
	}
	for name, ca := range map[string]string{
		"PEM":                         both,
		"PEM, escaped":                url.QueryEscape(both),
		"a file in DER":               file(string(der)),
		"a file from Windows":         file("\ufeff" + strings.ReplaceAll(both, "\n", "\r\n")),
		"a file in UTF-16":            file("\xff\xfe" + strings.Join(strings.Split(both, ""), "\x00") + "\x00"),
		"a file with a damaged block": file(first + first[:200] + "\n" + second),
	} {
		if o, err := ParseURL("rediss://h?ca=" + ca); err != nil || !o.TLSConfig.RootCAs.Equal(want) {
			t.Errorf("%s gives other authorities: %v", name, err)
		}
	}
	if _, err := ParseURL("rediss://h?ca=" + file(first[:200])); err == nil || !strings.Contains(err.Error(), "has no whole certificate") {
		t.Errorf("a cut file: %v", err)
	}
}

func TestARenewedFileOfAuthoritiesIsReadAgain(t *testing.T) {
	t.Parallel()
	ours, old := testkit.Must(certs.NewAuthority("ours")), testkit.Must(certs.NewAuthority("old"))
	pem := []byte(testkit.Must(certs.Issue(ours, "127.0.0.1")))
	l := testkit.Must(tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{testkit.Must(tls.X509KeyPair(pem, pem))}}))
	addr := l.Addr().String()
	forward(t, l, redistest.Shared(t).Addr())
	for name, connect := range map[string]func(query string) *redis.Client{
		"one server": func(query string) *redis.Client { return testkit.Must(Connect("rediss://" + addr + query)) },
		"a server of a cluster": func(query string) *redis.Client {
			c := testkit.Must(parseCluster("rediss+cluster://" + addr + query))
			c.trusted = testkit.Must(c.id.apply(c.server))
			return c.connect(addr, nil)
		},
	} {
		file := filepath.Join(t.TempDir(), "ca.pem")
		write := func(text string) { testkit.Check(t, os.WriteFile(file, []byte(text), 0o600)) }
		write(certs.Public(old))
		rdb := connect("?dial_timeout=1m&ca=" + file)
		write(certs.Public(ours)[:200])
		if err := rdb.Ping(t.Context()).Err(); !errors.As(err, new(x509.UnknownAuthorityError)) || !strings.Contains(err.Error(), "has no whole certificate") {
			t.Errorf("%s, with a cut file: %v", name, err)
		}
		write(certs.Public(old + ours))
		testkit.Check(t, rdb.Ping(t.Context()).Err())

		write("") // a file that is not needed does no harm
		testkit.Check(t, testkit.Must(rdb.Options().Dialer(t.Context(), "tcp", addr)).Close())
		testkit.Check(t, rdb.Close())
	}
}

// forward passes each connection of l on to the server at target, until the test ends.
func forward(t *testing.T, l net.Listener, target string) {
	patient.MarkDuring(t, l.Addr().String())
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			go func() {
				defer in.Close()
				if out, err := net.Dial("tcp", target); err == nil {
					go func() { _, _ = io.Copy(out, in); _ = out.Close() }()
					_, _ = io.Copy(in, out)
				}
			}()
		}
	}()
}
