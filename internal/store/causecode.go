package store

import (
	"crypto/sha256"
	"encoding/base32"
	"strings"
)

var causeEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// CauseCode returns a short hash that identifies the dead jobs with the same kind and error. text is the
// error, from which the caller has removed the numbers. The hash must stay stable: users save the codes,
// and two releases can share a namespace.
func CauseCode(kind, text string) string {
	sum := sha256.Sum256([]byte(kind + "\n" + text))
	return strings.ToLower(causeEncoding.EncodeToString(sum[:5]))
}
