package input

import (
	"bytes"
	"encoding/json"
	"errors"
)

// BrokenJSON returns the fault of a payload that begins like a JSON object or array, and is none.
func BrokenJSON(payload []byte) error {
	text, hasBOM := bytes.CutPrefix(payload, []byte("\uFEFF"))
	switch text = bytes.TrimSpace(text); {
	case len(text) == 0 || text[0] != '{' && text[0] != '[':
		return nil
	case hasBOM:
		return errors.New("it begins with a byte order mark")
	}
	return json.Unmarshal(text, new(json.RawMessage))
}
