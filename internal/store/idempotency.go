package store

import (
	"crypto/sha256"
	"encoding/base64"
)

// Keyed identifies a job that a caller sends with an idempotency key. ID is derived from the key, and
// Digest is a hash of the content (see DigestOf). The header keeps the digest as its option k for as long
// as the id is reserved. The digest tells a repeated request from a different job with the same key, even
// after the payload is deleted.
type Keyed struct{ ID, Digest string }

// DigestOf returns a short hash of the content of a job.
func DigestOf(kind string, payload []byte) string {
	h := sha256.New()
	h.Write([]byte(kind + "\n"))
	h.Write(payload)
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:9])
}
