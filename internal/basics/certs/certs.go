// Package certs creates and checks the TLS certificates for Kelpie's setup on three machines, so that operators
// need no certificate authority of their own. It creates an authority, and issues a certificate for the IP address
// of each machine. It also converts the authorities that a client trusts to and from a single word, which fits into
// an environment variable or a URL.
//
// Certificates are passed as PEM text, with the private key after the certificate.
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

// noEnd is the date by which RFC 5280 marks a certificate that never expires. An expiry would stop all three
// machines at once.
var noEnd = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)

// WarnBefore is how long before the expiry of a certificate an operator is warned. New authorities never expire, so
// this concerns only the authorities of older releases and the certificates that they sign.
const WarnBefore = 365 * 24 * time.Hour

const namePrefix = "Kelpie "

// NewAuthority returns a new certificate authority with its key. Its name has a random part, because OpenSSL finds
// an issuer by its name.
func NewAuthority(purpose string) (string, error) {
	return create(&x509.Certificate{
		Subject:  pkix.Name{CommonName: fmt.Sprintf("%s%s CA %.8s", namePrefix, purpose, rand.Text())},
		NotAfter: noEnd,
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, MaxPathLenZero: true,
	}, nil)
}

// Renew returns an authority unchanged, unless it has expired. In that case it returns a copy that never expires.
// The copy has the same name and key, so the certificates that the authority has signed still verify.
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

// Verify checks a certificate and its key against the trusted authorities, and returns when the certificate
// expires. The certificate must be valid for address. Pass the address "" to check an authority.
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

// IsForeign reports whether the first certificate in a text was issued by someone other than Kelpie.
func IsForeign(text string) bool {
	all := certificates(text)
	if len(all) == 0 {
		return false
	}
	first, err := x509.ParseCertificate([]byte(all[0]))
	return err == nil && !strings.HasPrefix(first.Issuer.CommonName, namePrefix)
}

// Valid is like Public for several texts, but leaves out certificates that are damaged or have expired. It parses
// each text separately, because the damaged end of one text would hide the beginning of the next.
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

// create generates a key and signs a certificate for it. If signer is nil, the certificate is self-signed.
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

// Inline encodes the certificates of a text as a single word, for the variable KELPIE_CA and for the parameter ca
// in an address of Redis.
func Inline(text string) string {
	var all []byte
	for _, der := range certificates(text) {
		all = append(all, der...)
	}
	return base64.RawURLEncoding.EncodeToString(all)
}

// FromInline is the reverse of Inline. It returns "" for any other text.
func FromInline(word string) (text string) {
	// The error can be ignored, because a partly decoded certificate fails to parse.
	der, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(word, "="))
	all, _ := x509.ParseCertificates(der)
	for _, c := range all {
		text += encode("CERTIFICATE", c.Raw)
	}
	return text
}
