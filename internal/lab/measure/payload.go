package measure

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// A payload begins with the number of its job. It is 8 bytes and padding, or a JSON object
// for drain-json and for other systems.

// mail is a JSON payload as a struct.
type mail struct {
	N      int    `json:"n"`
	To     string `json:"to"`
	Urgent bool   `json:"urgent"`
	Text   string `json:"text"`
}

const jsonStart = `{"n":`

// number writes n into a binary payload.
func number(payload []byte, n int) { binary.LittleEndian.PutUint64(payload, uint64(n)) }

// jsonPayload returns the mail of job n, padded to size. The text is random: Lua hashes only
// some bytes of a string, and is slow if many strings are the same there.
func jsonPayload(n, size int) []byte {
	const letters = "abcdefghijklmnopqrstuvwxyz012345"
	b := fmt.Appendf(make([]byte, 0, size), jsonStart+`%d,"to":"ada@example.org","urgent":true,"text":"`, n)
	random := rand.NewPCG(uint64(n), 0)
	for len(b) < size-2 {
		bits := random.Uint64()
		for range min(12, size-2-len(b)) {
			b = append(b, letters[bits&31])
			bits >>= 5
		}
	}
	return append(b, `"}`...)
}

// numberIn reads the number of a payload without decoding it. It returns -1 if there is no
// number below jobs.
func numberIn(payload []byte, jobs int) int {
	if len(payload) < MinPayload {
		return -1
	}
	n := binary.LittleEndian.Uint64(payload)
	if rest, isJSON := bytes.CutPrefix(payload, []byte(jsonStart)); isJSON {
		digits, _, _ := bytes.Cut(rest, []byte(","))
		var err error
		if n, err = strconv.ParseUint(string(bytes.TrimSpace(digits)), 10, 64); err != nil { // PostgreSQL adds spaces
			return -1
		}
	}
	if n >= uint64(jobs) {
		return -1
	}
	return int(n)
}
