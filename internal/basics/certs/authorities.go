package certs

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// Authorities reads the value of KELPIE_CA, or of the parameter ca in the address of Redis. The value is the
// word that Inline returns, the text of a PEM file, or the name of a file. For a file, Authorities also returns
// the absolute path, so that the caller can read the file again.
func Authorities(value string) (pool *x509.CertPool, file string, err error) {
	word := strings.Trim(value, "\"'` \t\r\n") // a file of variables may pass on its quotes and line ends
	if pool := poolOf([]byte(cmp.Or(FromInline(word), word))); pool != nil {
		return pool, "", nil
	}
	content, err := os.ReadFile(value)
	if err != nil {
		start, _, _ := strings.Cut(value, "\n")
		return nil, "", fmt.Errorf("%.100q cannot be read as a file (%w), and is no whole certificate: "+
			"name a PEM file, or copy the value again", start, errors.Unwrap(err))
	}
	pool = poolOf(plaintext.Decode(content))
	if pool == nil {
		return nil, "", fmt.Errorf("%s has no whole certificate in PEM or DER", value)
	}
	file, err = filepath.Abs(value)
	return pool, file, err
}

// poolOf returns the certificates in PEM or DER, or nil if there is none. It skips a damaged block of PEM,
// because the bundle of a system may contain a certificate that Go rejects.
func poolOf(content []byte) *x509.CertPool {
	pool := x509.NewCertPool()
	inDER, _ := x509.ParseCertificates(content)
	for _, c := range inDER {
		pool.AddCert(c)
	}
	if len(inDER) == 0 && !pool.AppendCertsFromPEM(content) {
		return nil
	}
	return pool
}
