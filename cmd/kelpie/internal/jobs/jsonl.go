package jobs

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/plaintext"
	"github.com/kelpiehq/kelpie/queue"
)

// byteError is an error at a byte of a text.
type byteError struct {
	offset        int // from 0
	before, after string
	place         string // of the byte, between them
}

func newByteError(offset int, before, after string) error {
	return &byteError{offset, before, after, fmt.Sprintf("byte %d", offset+1)}
}

func (b *byteError) Error() string { return b.before + b.place + b.after }

// decodeJob reads one job; base has its defaults. It is stricter than encoding/json: a field
// must be spelt exactly, and can be there once.
func decodeJob(text []byte, base queue.Request) (queue.Request, error) {
	if err := checkText(text); err != nil {
		return base, err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	if _, err := d.Token(); err != nil {
		return base, broken(text)
	}
	fields := map[string]json.RawMessage{}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return base, broken(text)
		}
		name := key.(string) // nothing else can be there
		if _, twice := fields[name]; twice {
			return base, fmt.Errorf("duplicate field %q", name)
		}
		if !slices.Contains(fieldNames, name) {
			return base, fmt.Errorf("unknown field %q: must be one of %s", cli.Clip(name), strings.Join(fieldNames, ", "))
		}
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return base, broken(text)
		}
		if string(raw) == "null" && name != "payload" {
			raw = nil // like a missing field
		}
		fields[name] = raw
	}
	if _, err := d.Token(); err != nil {
		return base, broken(text)
	}
	switch rest := text[d.InputOffset():]; {
	case len(bytes.TrimSpace(rest)) == 0:
	case bytes.HasPrefix(rest, []byte("\r")):
		return base, errors.New("the lines end with a carriage return alone; save the file with the line ends of Unix or Windows")
	default:
		return base, fmt.Errorf("%s follows the JSON object", cli.Clip(string(bytes.TrimSpace(rest))))
	}
	return fill(base, fields)
}

// checkText refuses a text that cannot be a job, before its JSON is read.
func checkText(text []byte) error {
	if bytes.IndexByte(text[:min(2, len(text))], 0) >= 0 {
		return errors.New("is UTF-16 without a byte-order mark; save the file as UTF-8")
	}
	if !bytes.HasPrefix(text, []byte("{")) {
		return errors.New(`must be a JSON object such as {"kind":"email.send","payload":{"to":"a@example.com"}}; CSV is not read`)
	}
	if i := plaintext.Invalid(text); i >= 0 {
		return newByteError(i, "", fmt.Sprintf(" (0x%02X) %v", text[i], plaintext.ErrNotUTF8))
	}
	return nil
}

// broken returns the error of broken JSON with its place.
func broken(text []byte) error {
	var syntax *json.SyntaxError
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&json.RawMessage{}); errors.As(err, &syntax) {
		return newByteError(int(syntax.Offset)-1, "broken JSON at ", ": "+syntax.Error())
	}
	return errors.New("the JSON object is incomplete")
}

var fieldNames = []string{
	"kind", "queue", "payload", "payload_base64", "delay", "at", "id", "priority", "max_attempts", "timeout", "retention",
	"expires", "unique", "unique_for", "unique_while", "on_duplicate",
}

// fill puts the fields of a job into a request. Their rules are those of the flags.
func fill(r queue.Request, fields map[string]json.RawMessage) (queue.Request, error) {
	if fields["payload_base64"] != nil && string(fields["payload"]) == "null" {
		fields["payload"] = nil
	}
	for _, pair := range [][2]string{{"payload", "payload_base64"}, {"delay", "at"}, {"id", "unique"}} {
		if fields[pair[0]] != nil && fields[pair[1]] != nil {
			return r, fmt.Errorf("%s and %s: give one of them", pair[0], pair[1])
		}
	}
	if fields["delay"] != nil || fields["at"] != nil {
		r.Delay, r.At = 0, time.Time{}
	}
	if fields["unique"] == nil { // these flags are defaults for the jobs with a key
		r.UniqueFor, r.UniqueWhile, r.OnDuplicate = 0, "", ""
	}
	for _, name := range fieldNames {
		raw := fields[name]
		if raw == nil {
			continue
		}
		if err := fillOne(&r, name, raw); err != nil {
			return r, fmt.Errorf("%s %s: %w", name, cli.Clip(string(raw)), err)
		}
	}
	if r.Kind == "" {
		return r, errors.New("kind is missing")
	}
	return r, nil
}

// examples are for fields that other programs often write as numbers.
var examples = map[string]string{
	"delay": ` such as "90s"`, "timeout": ` such as "90s"`, "retention": ` such as "90s"`, "at": ` such as "2027-01-31T08:30:00Z"`,
	"expires": ` such as "90s"`, "unique_for": ` such as "90s"`, "unique": ` such as "17"`,
}

func fillOne(r *queue.Request, name string, raw json.RawMessage) (err error) {
	switch name {
	case "payload":
		r.Payload = raw
		return nil
	case "priority":
		n, err := whole(raw, checkPriority)
		r.Priority = queue.Priority(n)
		return err
	case "max_attempts":
		r.MaxAttempts, err = whole(raw, checkAttempts)
		return err
	}
	if raw[0] != '"' {
		return errors.New("must be a string" + examples[name])
	}
	var s string
	if err := json.Unmarshal(raw, &s); err != nil {
		return err
	}
	switch name {
	case "kind":
		r.Kind, err = s, cli.Rule(queue.CheckName(name, s))
	case "queue":
		r.Queue, err = s, cli.Rule(queue.CheckName(name, s))
	case "id":
		r.ID, err = cli.ParseID(s)
	case "payload_base64":
		if r.Payload, err = base64.StdEncoding.Strict().DecodeString(s); err != nil {
			err = errors.New("must be base64 with padding")
		}
	case "delay":
		r.Delay, err = cli.ParseDuration(s)
	case "at":
		r.At, err = cli.ParseTime(s)
	case "timeout":
		r.Timeout, err = cli.ParsePositive(s)
	case "expires":
		r.Expires, err = cli.ParsePositive(s)
	case "unique":
		r.Unique, err = parseUnique(s)
	case "unique_for":
		r.UniqueFor, err = parseUniqueFor(s)
	case "unique_while":
		r.UniqueWhile, err = parseUniqueWhile(s)
	case "on_duplicate":
		r.OnDuplicate, err = parseDuplicate(s)
	case "retention":
		r.Retention, err = cli.ParseDuration(s)
	}
	return err
}

// whole reads a JSON number without a fraction. Some programs write 7 as 7.0.
func whole(raw json.RawMessage, check func(int64) error) (int, error) {
	f, err := strconv.ParseFloat(string(raw), 64)
	switch {
	case err != nil && raw[0] != '-' && (raw[0] < '0' || raw[0] > '9'):
		return 0, errors.New("must be a number")
	case f != math.Trunc(f):
		return 0, errors.New("must be a whole number")
	}
	n := int64(max(-1, min(f, math.MaxInt32))) // no rule allows a larger number
	return int(n), check(n)
}
