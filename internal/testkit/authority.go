package testkit

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"time"
)

// EndingAt returns a certificate authority in PEM with another end, as those of release 1.7 have one.
// Its key follows its certificate.
func EndingAt(authority string, end time.Time) string {
	pair := Must(tls.X509KeyPair([]byte(authority), []byte(authority)))
	pair.Leaf.NotAfter = end
	der := Must(x509.CreateCertificate(rand.Reader, pair.Leaf, pair.Leaf, pair.Leaf.PublicKey, pair.PrivateKey))
	_, key := pem.Decode([]byte(authority))
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) + string(key)
}
