package queue

import (
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// looksInline matches certificates in base64url, also damaged ones, and no usual name of a file.
// The clients for Python and TypeScript have the same rule.
var looksInline = regexp.MustCompile(`(?s)^MII[^./\\]*$|.{256}`)

// inlineCA matches the certificates in an address. It leaves each @, which may end a password.
var inlineCA = regexp.MustCompile(`([?&]ca=)[^&@/]{64,}`)

const wrongAuthority = "the certificate of the server is not from an authority in ca of the Redis address (without ca: of the system); take the current address"

// readAuthorities reads the parameter ca: the name of a PEM file, or the certificates themselves.
func readAuthorities(ca string) (*x509.CertPool, error) {
	word := strings.Trim(ca, quotes+" \t\r\n")
	if _, err := os.Stat(ca); err != nil && looksInline.MatchString(word) {
		return decodeAuthorities(word)
	}
	pem, err := readText(ca)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s holds no certificate in PEM", ca)
	}
	return pool, nil
}

// decodeAuthorities reads base64url of one or more certificates in DER.
func decodeAuthorities(word string) (*x509.CertPool, error) {
	var all []*x509.Certificate
	der, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(word, "="))
	if err == nil {
		all, err = x509.ParseCertificates(der)
	}
	if err != nil || len(all) == 0 {
		return nil, fmt.Errorf("the value of %d characters names no file, and as a certificate it is cut or damaged; copy it again", len(word))
	}
	pool := x509.NewCertPool()
	for _, c := range all {
		pool.AddCert(c)
	}
	return pool, nil
}
