// Package certs makes the certificate authorities and the certificates of three machines. All are
// PEM, with the private key after the certificate.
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
	"fmt"
	"net"
	"slices"
	"time"
)

// A Sentinel loads its certificate only when it starts, so a short life would need unattended restarts.
const lifeInYears = 10

// NewAuthority returns a new authority. Its name is unique, since OpenSSL finds an issuer by name.
func NewAuthority(purpose string) (string, error) {
	return create(&x509.Certificate{
		Subject:  pkix.Name{CommonName: fmt.Sprintf("Kelpie %s CA %.8s", purpose, rand.Text())},
		NotAfter: time.Now().AddDate(lifeInYears, 0, 0),
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, MaxPathLenZero: true,
	}, nil)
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
