package jobdata

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

func DecodePayload[In any](payload []byte, in *In) error {
	if raw, ok := any(in).(*[]byte); ok {
		*raw = payload
		return nil
	}
	return unmarshalIntact(plaintext.Decode(payload), in) // some editors write a byte-order mark, which is not JSON
}

// unmarshalIntact is json.Unmarshal, but fails if a string would be altered. JSON in an encoding such as
// Windows-1252 can reach a job as raw bytes, and json.Unmarshal silently turns the "ü" of "Müller" into U+FFFD.
//
// Such bytes do no harm in a field that v lacks or keeps as a json.RawMessage. So v is encoded again, to see whether
// a replacement has ended up in it.
func unmarshalIntact(text []byte, v any) error {
	if err := json.Unmarshal(text, v); err != nil {
		return err
	}
	at := plaintext.Invalid(text)
	if at < 0 {
		return nil
	}
	if decoded, _ := json.Marshal(v); bytes.Contains(decoded, []byte(string(utf8.RuneError))) {
		return fmt.Errorf("byte %d (0x%02X) of the JSON is not UTF-8", at+1, text[at])
	}
	return nil
}

// CheckPayload returns ErrTooLarge, which is also an ErrBadInput, if a payload has more than limit bytes.
func CheckPayload(payload []byte, limit int) error {
	if len(payload) > limit {
		return fmt.Errorf("payload of %d bytes: %w of %d bytes%w", len(payload), ErrTooLarge, limit, BadInput)
	}
	return nil
}
