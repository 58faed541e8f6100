package flows

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file parses the jobs that a handler outside Go adds to its flow. They arrive as JSON, for example in the
// reply of a webhook. Example: {"step":"resize","payload":{"file":"cat.jpg"}} adds a job with the payload
// {"file":"cat.jpg"} to the step "resize".

// ParseAdded parses a job that a handler adds to its flow: {"step":"resize","payload":...}, or the same
// with payload_base64. As in a job file, each field must be spelt exactly and may appear only once, and the
// bytes of the payload are not changed. The results share no memory with text.
func ParseAdded(text []byte) (step string, payload []byte, err error) {
	fields, err := addedFields(text)
	if err != nil {
		return "", nil, err
	}
	if raw := fields["step"]; raw != nil && json.Unmarshal(raw, &step) != nil {
		return "", nil, fmt.Errorf("step %s: must be a string", jobdata.Shorten(string(raw), 120))
	}
	if step == "" {
		return "", nil, errors.New("step is missing")
	}
	payload, raw := fields["payload"], fields["payload_base64"]
	if raw == nil || string(raw) == "null" {
		return step, payload, nil
	}
	if payload != nil && string(payload) != "null" {
		return "", nil, errors.New("payload and payload_base64: give one of them")
	}
	var encoded string
	if err = json.Unmarshal(raw, &encoded); err == nil {
		payload, err = base64.StdEncoding.Strict().DecodeString(encoded)
	}
	if err != nil {
		return "", nil, fmt.Errorf("payload_base64 %s: must be base64 with padding", jobdata.Shorten(string(raw), 120))
	}
	return step, payload, nil
}

// addedFields splits the JSON object of an added job into its raw fields, by name. It reads the object token by
// token, because json.Unmarshal would accept a duplicate field or a name in another case without an error.
func addedFields(text []byte) (map[string]json.RawMessage, error) {
	if err := plaintext.Check(text); err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	if open, _ := d.Token(); open != json.Delim('{') || !json.Valid(text) {
		return nil, errors.New(`must be a JSON object such as {"step":"resize","payload":{"file":"cat.jpg"}}`)
	}
	fields := map[string]json.RawMessage{}
	for d.More() {
		var raw json.RawMessage
		key, _ := d.Token() // the text is valid
		_ = d.Decode(&raw)
		switch name, _ := key.(string); {
		case name != "step" && name != "payload" && name != "payload_base64":
			return nil, fmt.Errorf("unknown field %q: must be one of step, payload, payload_base64", jobdata.Shorten(name, 120))
		case fields[name] != nil:
			return nil, fmt.Errorf("duplicate field %q", name)
		default:
			fields[name] = raw
		}
	}
	return fields, nil
}
