package history

import (
	"crypto/sha256"
	"encoding/hex"
)

// SumSize is the length of a checksum: 16 hexadecimal digits.
const SumSize = 16

// Sum returns the checksum of a payload.
func Sum(payload []byte) string {
	sum := sha256.Sum256(payload)
	return hex.EncodeToString(sum[:SumSize/2])
}
