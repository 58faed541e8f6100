package demo

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// With --input, users run the demo with their own webhook payloads, to see that these arrive byte for byte. Without
// it, the demo uses an embedded sample. The whole input is read and checked before any process starts, so that a
// mistake in the file is reported at once, with its line number.

//go:embed sample.jsonl
var sample []byte

// message is the content of one webhook.
type message struct {
	event string
	body  []byte // delivered byte for byte
	sum   [sha256.Size]byte
}

// These are the limits of an input file.
const (
	maxEvent    = 100      // characters
	maxBody     = 1 << 19  // bytes; with its URL and headers, a body must fit into a job
	maxLine     = 1 << 20  // bytes
	maxInput    = 64 << 20 // bytes
	maxMessages = 1500     // more could not be delivered within the demo's minute
	maxFaults   = 5        // the most bad lines that an error names
)

// loadMessages reads the file, or the sample if path is empty.
func loadMessages(path string) ([]message, error) {
	if path == "" {
		return readMessages("sample", bytes.NewReader(sample))
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, cli.BadDataf("input: %w", err)
	}
	defer f.Close()
	return readMessages(path, f)
}

// readMessages reads one JSON object from each line. Its error names the first five bad lines, and counts the rest.
func readMessages(name string, r io.Reader) ([]message, error) {
	lines := bufio.NewScanner(io.LimitReader(r, maxInput+1))
	lines.Buffer(nil, maxLine)
	var messages []message
	var faults []string
	number, size := 0, 0
	for lines.Scan() {
		number++
		size += len(lines.Bytes()) + 1
		if len(bytes.TrimSpace(lines.Bytes())) == 0 {
			continue
		}
		l, err := parseMessage(lines.Bytes())
		if err != nil {
			faults = append(faults, fmt.Sprintf("%s line %d: %v", name, number, err))
			continue
		}
		messages = append(messages, l)
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		faults = append(faults, fmt.Sprintf("%s line %d: must be at most %d bytes", name, number+1, maxLine))
	case err != nil:
		return nil, cli.BadDataf("%s line %d: %w", name, number+1, err)
	case size > maxInput:
		faults = append(faults, fmt.Sprintf("%s: must be at most %d bytes", name, maxInput))
	case len(messages) > maxMessages:
		faults = append(faults, fmt.Sprintf("%s: %d webhooks, must be at most %d", name, len(messages), maxMessages))
	case len(messages) == 0 && len(faults) == 0:
		faults = append(faults, name+`: holds no webhook; a line is {"event": "order.created", "payload": {...}}`)
	}
	if len(faults) > 0 {
		if more := len(faults) - maxFaults; more > 0 {
			faults = append(faults[:maxFaults], fmt.Sprintf("and %d more", more))
		}
		return nil, cli.BadDataf("%s\nnothing was started", strings.Join(faults, "\n"))
	}
	return messages, nil
}

// parseMessage reads a line. The bytes of the payload stay as they are.
func parseMessage(line []byte) (message, error) {
	var in struct {
		Event   *string         `json:"event"`
		Payload json.RawMessage `json:"payload"`
	}
	dec := json.NewDecoder(bytes.NewReader(line))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&in); err != nil {
		return message{}, explainJSON(err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return message{}, errors.New("must be one JSON object and nothing after it")
	}
	switch {
	case in.Event == nil:
		return message{}, errors.New(`"event" is missing`)
	case len(*in.Event) > maxEvent || jobdata.CheckID(*in.Event) != nil:
		return message{}, fmt.Errorf("event %.100q: must be 1 to %d printable ASCII characters without space", *in.Event, maxEvent)
	case in.Payload == nil:
		return message{}, errors.New(`"payload" is missing`)
	case len(in.Payload) > maxBody:
		return message{}, fmt.Errorf("payload of %d bytes: must be at most %d", len(in.Payload), maxBody)
	}
	body := bytes.Clone(in.Payload)
	return message{event: *in.Event, body: body, sum: sha256.Sum256(body)}, nil
}

func explainJSON(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("is not JSON: it ends too early")
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if wrong.Field == "" {
			return fmt.Errorf("must be a JSON object, not a JSON %s", wrong.Value)
		}
		return fmt.Errorf("%q must be a string, not a JSON %s", wrong.Field, wrong.Value)
	}
	return errors.New(strings.TrimPrefix(err.Error(), "json: "))
}
