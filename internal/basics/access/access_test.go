package access

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

var shop = Caller{Name: "shop", Roles: []Role{Enqueue, Read}, Queues: []string{"mail", "shop-*"}}

var check = testkit.Check

func write(t *testing.T, path, text string) string {
	t.Helper()
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func newFile(t *testing.T, text string) string {
	t.Helper()
	return write(t, filepath.Join(t.TempDir(), "file"), text)
}

func TestATokenHasItsRightsHoweverTheFileWasSaved(t *testing.T) {
	secret, line := NewToken(shop)
	if !regexp.MustCompile(`^klp_[0-9A-Za-z]{43}$`).MatchString(secret) {
		t.Errorf("the token is %q", secret)
	}
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(line + "\r\n")
	check(t, err)
	for _, text := range []string{line, utf16, "\ufeff" + line + "\r\n", "# M\xfcller\r" + line + " # till May\r", "\n " + strings.ReplaceAll(line, " ", "\t\u00a0")} {
		g, err := New(Options{TokenFile: newFile(t, text)})
		check(t, err)
		c, err := g.ByToken(secret)
		check(t, err)
		if c.Name != "shop" || !c.Has(Enqueue) || !c.Has(Read) || c.Has(Payload) || c.AllQueues() {
			t.Errorf("%q: %+v", text, c)
		}
		for queue, want := range map[string]bool{"mail": true, "shop-eu": true, "mail2": false, "Mail": false, "shop": false, "my-shop-eu": false, "*": false, "": false} {
			if c.MayUse(queue) != want {
				t.Errorf("MayUse(%q) is not %v", queue, want)
			}
		}
	}
}

func TestAWrongFileNamesLineAndCause(t *testing.T) {
	secret, line := NewToken(shop)
	hash := strings.Fields(line)[3]
	for text, want := range map[string]string{
		"\n" + secret:                      "line 2: has a token instead of its hash",
		"a read * " + hash + " requests=0": `line 1: "requests=0": requests must be a number from 1 to 1000000`,
		"a read * " + hash + " 5000":       "requests=N may follow",
		"a read, work * " + hash:           "line 1: must be NAME ROLES QUEUES",
		"a admin * " + hash:                `role "admin" must be enqueue,`,
		"a read '*' " + hash:               `queue "'*'" must be`,
		"http-open read * " + hash:         "is reserved",
		line[:len(line)-2]:                 "64 hexadecimal digits",
		line + "\n" + line:                 "line 2: has the same hash as line 1",
		strings.Repeat("x\n", 9):           "and 4 more",
		strings.Repeat("#", 2<<20):         "at most 1 MiB",
	} {
		_, err := New(Options{TokenFile: newFile(t, text)})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret[:20]) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestAChangeOfTheFileAppliesToTheNextRequest(t *testing.T) {
	old, oldLine := NewToken(shop)
	next, nextLine := NewToken(shop)
	path, warnings := newFile(t, "# none yet\n"), []string{}
	g, err := New(Options{TokenFile: path, Warn: func(s string) { warnings = append(warnings, s) }})
	check(t, err)
	want := func(step string, oldValid, nextValid bool, warned int) {
		t.Helper()
		_, oldErr := g.ByToken(old)
		_, nextErr := g.ByToken(next)
		if (oldErr == nil) != oldValid || (nextErr == nil) != nextValid || g.On() != (oldValid || nextValid) || len(warnings) != warned {
			t.Fatalf("%s: old token %v, next token %v, on %v, warnings %q", step, oldErr, nextErr, g.On(), warnings)
		}
	}
	want("empty", false, false, 0)
	write(t, path, oldLine+"\n"+nextLine)
	want("two tokens of one name", true, true, 0)
	write(t, path, "oops\n"+nextLine)
	want("revoked beside a typing error", false, true, 1)
	write(t, path, strings.Repeat("#", 2<<20))
	want("unreadable", false, true, 2)
	check(t, os.Remove(path))
	want("deleted", false, false, 3)
	check(t, os.Rename(newFile(t, oldLine), path))
	want("replaced", true, false, 3)
}

func TestABusyNodeLooksAtTheFileTenTimesASecond(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		old, oldLine := NewToken(shop)
		next, nextLine := NewToken(shop)
		path := newFile(t, oldLine)
		g := testkit.Must(New(Options{TokenFile: path}))
		want := func(step, secret string, valid bool) {
			t.Helper()
			if _, err := g.ByToken(secret); (err == nil) != valid {
				t.Fatalf("%s: %v", step, err)
			}
		}
		for range spareLooks {
			want("at first", old, true)
		}
		write(t, path, oldLine+"\n"+nextLine)
		want("a new token counts at once", next, true)
		write(t, path, nextLine)
		want("a known token causes no look", old, true)
		<-time.After(LookEvery)
		want("a revoked token fails soon", old, false)
		for range spareLooks {
			want("it stays revoked", old, false)
		}
		write(t, path, oldLine)
		want("the looks for unknown tokens have a limit", old, false)
	})
}

func TestOpenIsOnlyForDirectRequestsOnLoopback(t *testing.T) {
	secret, line := NewToken(shop)
	open, closed := Options{Open: true, TokenFile: newFile(t, line)}, Options{TokenFile: newFile(t, line)}
	const here, other = "127.0.0.1:9746", "192.0.2.1:9746"
	for _, tt := range []struct {
		options                           Options
		local, remote, host, header, name string
		err                               error
	}{
		{open, here, here, here, "", OpenName, nil},
		{open, here, here, "LocalHost", "", OpenName, nil},
		{open, "[::1]:1", "[::1]:2", "[::1]", "", OpenName, nil},
		{closed, here, here, here, "", "", ErrNoToken},
		{open, other, here, here, "", "", ErrNoToken},
		{open, here, other, here, "", "", ErrNoToken},
		{open, here, here, "localhost.example.org", "", "", ErrNoToken},
		{open, here, here, "0.0.0.0:9746", "", "", ErrNoToken},
		{open, here, here, "", "", "", ErrNoToken},
		{open, here, here, here, "X-Forwarded-For=", "", ErrNoToken},
		{open, here, here, here, "X-Real-IP=127.0.0.1", "", ErrNoToken},
		{open, here, here, here, "Forwarded=for=a", "", ErrNoToken},
		{open, here, here, here, "Via=1.1 a", "", ErrNoToken},
		{open, here, here, here, "Authorization=Bearer " + secret, "shop", nil},
		{open, here, here, here, "Authorization=Bearer x", "", ErrUnknownToken},
		{Options{Open: true}, here, here, here, "Authorization=Bearer x", OpenName, nil},
		{Options{Open: true}, other, other, other, "Authorization=Bearer x", "", ErrUnknownToken},
		{closed, other, other, other, "Authorization=bearer  " + secret, "shop", nil},
		{closed, other, other, other, "Authorization=Basic " + secret, "", ErrNoToken},
	} {
		g, err := New(tt.options)
		check(t, err)
		r := &http.Request{Host: tt.host, RemoteAddr: tt.remote, Header: http.Header{}}
		if name, value, ok := strings.Cut(tt.header, "="); ok {
			r.Header.Set(name, value)
		}
		local := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tt.local))
		c, err := g.Identify(r.WithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, local)))
		if !errors.Is(err, tt.err) || err == nil && c.Name != tt.name {
			t.Errorf("%+v: %+v, %v", tt, c, err)
		}
	}
}

func newCertificate(t *testing.T, name string) (cert, key string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{DNSNames: []string{name}}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	check(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

func TestARenewalNeverLeavesTheServerWithoutACertificate(t *testing.T) {
	cert, key := newCertificate(t, "old")
	certFile, keyFile, warnings := newFile(t, cert), newFile(t, key), []string{}
	config, err := TLS(certFile, keyFile, func(s string) { warnings = append(warnings, s) })
	check(t, err)
	want := func(name string, warned int) {
		t.Helper()
		for range 2 {
			c, err := config.GetCertificate(nil)
			check(t, err)
			if c.Leaf.DNSNames[0] != name || len(warnings) != warned {
				t.Fatalf("serves %v, want %s; warnings %q", c.Leaf.DNSNames, name, warnings)
			}
		}
	}
	want("old", 0)
	cert, key = newCertificate(t, "renewed")
	write(t, certFile, "\ufeff"+strings.ReplaceAll(cert, "\n", "\r\n"))
	want("old", 1)
	if _, err := TLS(certFile, keyFile, nil); err == nil || !strings.Contains(err.Error(), "does not match") {
		t.Errorf("a start with the key of another certificate: %v", err)
	}
	check(t, os.Remove(keyFile))
	want("old", 2)
	write(t, keyFile, key)
	want("renewed", 2)
}
