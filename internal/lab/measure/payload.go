package measure

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// Each payload of a bench begins with the number of its job, so that the ledger (ledger.go) can tell which jobs
// have reached a handler. Reading that number must cost almost nothing, or the bench would measure its own
// bookkeeping. So a payload is normally the number in 8 bytes, followed by padding. For the measures "drain-json"
// and "trickle", and for other job systems, it is a JSON object whose first field is the number.

// mail is the struct into which the handlers of drain-json decode their payload.
type mail struct {
	N      int    `json:"n"`
	To     string `json:"to"`
	Urgent bool   `json:"urgent"`
	Text   string `json:"text"`
}

const jsonStart = `{"n":`

// number writes n into a binary payload.
func number(payload []byte, n int) { binary.LittleEndian.PutUint64(payload, uint64(n)) }

// jsonPayload returns the JSON payload of job n, padded to size. The padding is random, because Lua in Redis hashes
// only some bytes of a string, and becomes slow if many strings agree in those bytes.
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

// numberIn returns the job's number from a payload of either form, without decoding the rest. It returns -1 if the
// payload has no number, or if the number is not below jobs.
func numberIn(payload []byte, jobs int) int {
	if len(payload) < MinPayload {
		return -1
	}
	n := binary.LittleEndian.Uint64(payload)
	if rest, isJSON := bytes.CutPrefix(payload, []byte(jsonStart)); isJSON {
		digits, _, _ := bytes.Cut(rest, []byte(","))
		var err error
		// A system on PostgreSQL returns the JSON with added spaces.
		if n, err = strconv.ParseUint(string(bytes.TrimSpace(digits)), 10, 64); err != nil {
			return -1
		}
	}
	if n >= uint64(jobs) {
		return -1
	}
	return int(n)
}
