package history

import (
	"crypto/sha256"
	"encoding/hex"
)

// SumSize is the length of a checksum: 16 hexadecimal digits.
const SumSize = 16

// Sum returns the checksum of a payload. The history of a chaos run stores checksums instead of payloads. A
// producer records the checksum of what it enqueued, and a handler records the checksum of what it received, so
// that the judge notices a payload that was damaged or mixed up on its way.
func Sum(payload []byte) string {
	sum := sha256.Sum256(payload)
	return hex.EncodeToString(sum[:SumSize/2])
}
