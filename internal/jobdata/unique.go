package jobdata

import (
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

// Kelpie must recognize a job, or its content, in three situations, and uses a hash for each:
//
//   - A producer gives a job a unique key, so that the same work is not enqueued twice: see UniqueKey.
//   - A producer repeats a request with an idempotency key, because the first answer was lost: see Keyed.
//   - An operator edits a job, which somebody else may have changed meanwhile: see EditVersion.

// UniqueKey is the key of a unique job, as the job's header stores it. It consists of two parts, both in base64: a
// hash of the kind and the key, and then the key itself. KeyPolicy contains the rules for the key.
type UniqueKey string

// uniqueHashLength is the length of the first part of a UniqueKey, which is 16 bytes in base64. The scripts use the
// same number.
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

// Hash returns the first part of the key, which is the job's field in the queue's hash "unique". k must not be
// empty.
func (k UniqueKey) Hash() string { return string(k[:uniqueHashLength]) }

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

// EditVersion returns a text that changes when a job is edited, dies, or is retried. An edit can name the version
// that its user has seen, so that it does not overwrite a later change. The script edit.lua computes the same text.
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

// ErrChanged means that an edit was refused, because the job's EditVersion is not the version that the caller
// expects. errors.Is also matches ErrWrongState.
var ErrChanged = fmt.Errorf("%w: the job has changed meanwhile", ErrWrongState)
