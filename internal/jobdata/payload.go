package jobdata

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// A payload is the input of a job. Kelpie stores it as plain bytes, and any program in any language may have
// written it. So its size is checked when the job is enqueued, and its JSON only when a handler needs it as a Go
// value.

// DecodePayload decodes the JSON of a payload or a result into in. If In is []byte, in gets the bytes unchanged.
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
// Such bytes do no harm in a field that v lacks, or keeps as a json.RawMessage. So if the text is not UTF-8, v is
// encoded again, to see whether it contains a U+FFFD.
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
