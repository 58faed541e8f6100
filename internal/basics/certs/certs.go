// Package certs makes the certificate authorities and the certificates of three machines. All are
// PEM, with the private key after the certificate. It also reads the authorities that a client trusts.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// noEnd is how RFC 5280 says that a certificate does not expire. An end would stop all three machines at once.
var noEnd = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)

// WarnBefore is how early an operator learns that a certificate of release 1.7 ends.
const WarnBefore = 365 * 24 * time.Hour

const namePrefix = "Kelpie "

// NewAuthority returns a new authority. Its name is unique, since OpenSSL finds an issuer by name.
func NewAuthority(purpose string) (string, error) {
	return create(&x509.Certificate{
		Subject:  pkix.Name{CommonName: fmt.Sprintf("%s%s CA %.8s", namePrefix, purpose, rand.Text())},
		NotAfter: noEnd,
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, MaxPathLenZero: true,
	}, nil)
}

// Renew returns an authority as it is, or without an end if it has expired. Its name and its key stay, so
// what it has signed still counts.
func Renew(authority string) (string, error) {
	pair, err := tls.X509KeyPair([]byte(authority), []byte(authority))
	if err != nil || time.Now().Before(pair.Leaf.NotAfter) {
		return authority, err
	}
	template := *pair.Leaf
	template.NotAfter, template.SerialNumber = noEnd, nil
	certificate, err := x509.CreateCertificate(rand.Reader, &template, &template, pair.Leaf.PublicKey, pair.PrivateKey)
	if err != nil {
		return "", err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	return encode("CERTIFICATE", certificate) + encode("PRIVATE KEY", secret), err
}

// Verify checks a certificate with its key against the trusted authorities, and returns its end. The address
// is "" for an authority.
func Verify(certificate, trusted, address string) (end time.Time, _ error) {
	pair, err := tls.X509KeyPair([]byte(certificate), []byte(certificate))
	if err != nil {
		return end, errors.New("its file is damaged")
	}
	end = pair.Leaf.NotAfter
	if time.Now().After(end) {
		return end, errors.New("it has expired on " + end.Format(time.DateOnly))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(trusted)) {
		return end, errors.New("the file with the trusted authorities is damaged")
	}
	_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: address})
	return end, err
}

// IsForeign reports that a text begins with a certificate that Kelpie has not made.
func IsForeign(text string) bool {
	all := certificates(text)
	if len(all) == 0 {
		return false
	}
	first, err := x509.ParseCertificate([]byte(all[0]))
	return err == nil && !strings.HasPrefix(first.Issuer.CommonName, namePrefix)
}

// Valid is Public for some texts, without the certificates that are damaged or have expired. It reads each
// text alone, since a damaged end would hide the beginning of the next.
func Valid(texts ...string) string {
	var public string
	for _, text := range texts {
		for _, der := range certificates(text) {
			if c, err := x509.ParseCertificate([]byte(der)); err == nil && time.Now().Before(c.NotAfter) {
				public += encode("CERTIFICATE", []byte(der))
			}
		}
	}
	return Public(public)
}

// Issue returns a certificate for an IP address. It expires with its authority.
func Issue(authority, address string) (string, error) {
	signer, err := tls.X509KeyPair([]byte(authority), []byte(authority))
	if err != nil {
		return "", fmt.Errorf("the certificate authority: %w", err)
	}
	ip := net.ParseIP(address)
	if ip == nil {
		return "", fmt.Errorf("%q is no IP address", address)
	}
	return create(&x509.Certificate{
		Subject: pkix.Name{CommonName: address}, IPAddresses: []net.IP{ip}, NotAfter: signer.Leaf.NotAfter,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, &signer)
}

// create signs a certificate with a new key. Without a signer, that key signs it.
func create(template *x509.Certificate, signer *tls.Certificate) (string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	if signer == nil {
		signer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	template.NotBefore = time.Unix(0, 0) // a machine may boot with any time
	template.BasicConstraintsValid = true
	certificate, err := x509.CreateCertificate(rand.Reader, template, signer.Leaf, key.Public(), signer.PrivateKey)
	if err != nil {
		return "", err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	return encode("CERTIFICATE", certificate) + encode("PRIVATE KEY", secret), err
}

func encode(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// certificates returns each certificate of a text once, as DER.
func certificates(text string) (all []string) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" && !slices.Contains(all, string(block.Bytes)) {
			all = append(all, string(block.Bytes))
		}
	}
	return all
}

// Public returns each certificate of a text once, without the keys.
func Public(text string) (public string) {
	for _, der := range certificates(text) {
		public += encode("CERTIFICATE", []byte(der))
	}
	return public
}

// Inline returns the certificates of a text as one word, for KELPIE_CA and for ca in an address of Redis.
func Inline(text string) string {
	var all []byte
	for _, der := range certificates(text) {
		all = append(all, der...)
	}
	return base64.RawURLEncoding.EncodeToString(all)
}

// FromInline is the reverse of Inline. It returns "" for any other text.
func FromInline(word string) (text string) {
	der, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(word, "=")) // a part does not parse
	all, _ := x509.ParseCertificates(der)
	for _, c := range all {
		text += encode("CERTIFICATE", c.Raw)
	}
	return text
}
