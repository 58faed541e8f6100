package store

import (
	"crypto/sha256"
	"encoding/base64"
)

// Keyed is the identity of a job that a caller sends under an idempotency key. The header keeps
// the digest as its option k for as long as the id is reserved. So a repeat can be told from
// another job under the same key, also when the payload is deleted.
type Keyed struct{ ID, Digest string }

// DigestOf returns a short hash of the content of a job.
func DigestOf(kind string, payload []byte) string {
	h := sha256.New()
	h.Write([]byte(kind + "\n"))
	h.Write(payload)
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:9])
}
