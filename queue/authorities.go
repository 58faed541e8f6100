package queue

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// This file handles the parameter ca of a Redis address, which names the certificate authorities to trust. Its
// value is a file name (ca=/etc/redis/ca.pem) or the certificates themselves (ca=MII...). A file is read again
// when a server presents a certificate that cannot be verified, so that the authority can be replaced while the
// program runs.

// looksInline matches certificates in base64 or PEM, also damaged ones, and no usual name of a file.
// The clients for Python and TypeScript have the same rule.
var looksInline = regexp.MustCompile(`(?s)^MII[^./\\]*$|-----BEGIN|.{256}`)

// inlineCA matches certificates that are written in an address, so that error messages can leave them out. The
// match stops at an @, because redact needs the @ to find the end of a password.
var inlineCA = regexp.MustCompile(`([?&]ca=)[^&@/]{64,}`)

// pemBlock matches a certificate, also a cut one, and one that lacks its line ends.
var pemBlock = regexp.MustCompile(`-----BEGIN CERTIFICATE-----([^-]*)`)

const wrongAuthority = "the certificate of the server is not from an authority in ca of the Redis address (without ca: of the system); take the current address"

// authorities are the certificates of the parameter ca. It is safe for concurrent use.
type authorities struct {
	file    string // "" if the address has the certificates themselves
	first   *x509.CertPool
	current atomic.Pointer[x509.CertPool]
}

// readAuthorities reads the parameter ca: the name of a file, or the certificates themselves.
func readAuthorities(ca string) (*authorities, error) {
	a, word := &authorities{}, strings.Trim(ca, quotes+" \t\r\n")
	_, err := os.Stat(ca)
	if err != nil && looksInline.MatchString(word) {
		a.first, err = decodeAuthorities(word)
	} else if a.first, err = readAuthorityFile(ca); a.first != nil {
		a.file, err = filepath.Abs(ca)
	}
	a.current.Store(a.first)
	return a, err
}

// decodeAuthorities reads PEM, or base64 of PEM or DER.
func decodeAuthorities(word string) (*x509.CertPool, error) {
	// In an address, a + that is not escaped arrives as a space.
	plus := strings.ReplaceAll(strings.ReplaceAll(word, " ", "+"), "+CERTIFICATE-", " CERTIFICATE-")
	for _, text := range []string{word, plus} {
		content := []byte(text)
		if !pemBlock.Match(content) {
			content = decodeBase64(text)
		}
		if pool, damaged := parseAuthorities(content); pool != nil && damaged == 0 {
			return pool, nil
		}
	}
	return nil, fmt.Errorf("the value of %d characters names no file, and as a certificate it is cut or damaged; copy it again", len(word))
}

// readAuthorityFile reads certificates in PEM or DER. If only some are damaged, it returns the intact
// certificates together with the error, because the CA bundle of a system may contain a certificate that Go
// rejects.
func readAuthorityFile(name string) (*x509.CertPool, error) {
	content, err := os.ReadFile(name)
	if err == nil && !bytes.HasPrefix(content, derStart) {
		content, err = plaintext.Decode(content)
	}
	if err != nil {
		return nil, err
	}
	pool, damaged := parseAuthorities(content)
	switch {
	case damaged > 0:
		return pool, fmt.Errorf("certificate %d of %s is cut or damaged", damaged, name)
	case pool == nil:
		return nil, fmt.Errorf("%s holds no certificate in PEM or DER", name)
	}
	return pool, nil
}

// derStart begins a sequence whose length follows in two bytes.
var derStart = []byte{0x30, 0x82}

// parseAuthorities returns the certificates in PEM or DER, or nil if there is none. damaged is the
// number of the first PEM block that cannot be read, from 1.
func parseAuthorities(content []byte) (pool *x509.CertPool, damaged int) {
	all, _ := x509.ParseCertificates(content) // none, unless it is DER
	for i, block := range pemBlock.FindAllSubmatch(content, -1) {
		if c, err := x509.ParseCertificate(decodeBase64(string(block[1]))); err == nil {
			all = append(all, c)
		} else if damaged == 0 {
			damaged = i + 1
		}
	}
	if len(all) == 0 {
		return nil, damaged
	}
	pool = x509.NewCertPool()
	for _, c := range all {
		pool.AddCert(c)
	}
	return pool, damaged
}

// toBase64URL also drops padding and white space, and line ends that are written as \n.
var toBase64URL = strings.NewReplacer("+", "-", "/", "_", "=", "", " ", "", "\t", "", `\n`, "", `\r`, "")

// decodeBase64 takes both alphabets. It returns nil for any other text.
func decodeBase64(text string) []byte {
	content, err := base64.RawURLEncoding.DecodeString(toBase64URL.Replace(text))
	if err != nil {
		return nil
	}
	return content
}

// dial calls connect with a TLS configuration that trusts the current authorities. If the server's certificate
// cannot be verified, dial reads the file again, and retries once if the file has changed. a may be nil.
func (a *authorities) dial(config *tls.Config, connect func(*tls.Config) (net.Conn, error)) (net.Conn, error) {
	if !a.isFileOf(config) {
		return connect(config)
	}
	with := func(pool *x509.CertPool) (net.Conn, error) {
		c := config.Clone()
		c.RootCAs = pool
		return connect(c)
	}
	known := a.current.Load()
	conn, err := with(known)
	if _, isRefused := errors.AsType[*tls.CertificateVerificationError](err); !isRefused {
		return conn, err
	}
	pool, fault := readAuthorityFile(a.file)
	if pool != nil && !pool.Equal(known) {
		a.current.Store(pool)
		conn, err = with(pool)
	}
	if err != nil && fault != nil {
		return nil, fmt.Errorf("%w; %v", err, fault)
	}
	return conn, err
}

// isFileOf reports whether config trusts the authorities that were read from a's file. That is not the case if
// the program has put its own authorities into config.
func (a *authorities) isFileOf(config *tls.Config) bool {
	return a != nil && a.file != "" && config != nil && config.RootCAs == a.first
}

// setDialer lets o connect through dial, unless it has a dialer of its own.
func (a *authorities) setDialer(o *redis.Options) {
	if o.Dialer != nil || !a.isFileOf(o.TLSConfig) {
		return
	}
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		return a.dial(o.TLSConfig, func(c *tls.Config) (net.Conn, error) {
			return redis.NewDialer(&redis.Options{DialTimeout: o.DialTimeout, TLSConfig: c})(ctx, network, addr)
		})
	}
}
