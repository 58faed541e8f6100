package jobdata

import (
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

// UniqueKey is the key of a unique job, in the form that the job's header has. It has two parts, both in
// base64: a hash of kind and key, and then the key itself. The first part is the job's field in the Redis
// hash unique. KeyPolicy has the rules for the key.
type UniqueKey string

// uniqueHashLength is the length of 16 bytes in base64. The scripts have the same number.
const uniqueHashLength = 22

// AppendUniqueKey appends the UniqueKey of a job.
func AppendUniqueKey(to []byte, kind, key string) []byte {
	sum := sha256.Sum256([]byte(kind + "\x00" + key))
	return base64.RawURLEncoding.AppendEncode(base64.RawURLEncoding.AppendEncode(to, sum[:16]), []byte(key))
}

// Text returns the key that the caller gave, or "".
func (k UniqueKey) Text() string {
	text, _ := base64.RawURLEncoding.DecodeString(string(k[min(len(k), uniqueHashLength):]))
	return string(text)
}

// ForKind returns the same key for a job of another kind.
func (k UniqueKey) ForKind(kind string) UniqueKey {
	return UniqueKey(AppendUniqueKey(nil, kind, k.Text()))
}

func (k UniqueKey) Hash() string { return string(k[:uniqueHashLength]) }

// EditVersion returns a text that changes when a job is edited, dies, or is retried. edit.lua has the same rule.
func EditVersion(h Header, s State, payload []byte) string {
	sum := sha1.New()
	fmt.Fprint(sum, FormatVersion, " ", h.Kind, " ", h.MaxAttempts, " ", h.Priority, " ", h.Enqueued)
	if s == Dead {
		fmt.Fprint(sum, " dead")
	}
	fmt.Fprint(sum, "\n")
	sum.Write(payload)
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// ErrChanged is the ErrWrongState of an edit whose job has another EditVersion than the caller expects.
var ErrChanged = fmt.Errorf("%w: the job has changed meanwhile", ErrWrongState)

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
