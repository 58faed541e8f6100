package input

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/plaintext"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/webhook"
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

// FieldError is the fault of one field. Its text names the field.
type FieldError struct{ Field, Text string }

// FieldErrors are the faults of a job. As an error it is the first of them.
type FieldErrors []FieldError

func (e FieldErrors) Error() string { return e[0].Text }

func (e *FieldErrors) add(field, format string, args ...any) {
	if len(*e) < len(JobFields) {
		*e = append(*e, FieldError{field, fmt.Sprintf(format, args...)})
	}
}

func clip(s string) string { return store.Shorten(s, 120) }

// Job reads one job; base has its defaults. It is stricter than encoding/json: a field
// must be spelt exactly, and can be there once. The result does not refer to text.
func Job(text []byte, base queue.Request) (queue.Request, error) {
	if err := checkText(text); err != nil {
		return base, err
	}
	fields, faults := make(fieldValues, 0, 8).read(text, JobFields, fieldList)
	if fill(&base, fields, &faults); base.Kind == "" && fields.get("kind") == nil {
		faults.add("kind", "kind is missing")
	}
	if faults != nil {
		return base, faults
	}
	return base, nil
}

type fieldValue struct {
	rank int // in allFields
	raw  json.RawMessage
}

// fieldValues are the few fields that a job has. A map is slower.
type fieldValues []fieldValue

// read appends the fields of an object and sorts them. known is a prefix of allFields, and list
// names them for the user.
func (all fieldValues) read(object []byte, known []string, list string) (_ fieldValues, faults FieldErrors) {
	for name, raw := range Fields(bytes.TrimSpace(object)) {
		switch rank := slices.Index(known, name); {
		case slices.ContainsFunc(all, func(f fieldValue) bool { return f.rank == rank }):
			faults.add(name, "duplicate field %q", name)
		case rank < 0:
			faults.add(clip(name), "unknown field %q: must be one of %s", clip(name), list)
		case string(raw) == "null" && name != "payload":
			all = append(all, fieldValue{rank, nil}) // like a missing field
		default:
			all = append(all, fieldValue{rank, raw})
		}
	}
	slices.SortFunc(all, func(a, b fieldValue) int { return a.rank - b.rank })
	return all, faults
}

func (all fieldValues) get(name string) json.RawMessage {
	for _, f := range all {
		if allFields[f.rank] == name {
			return f.raw
		}
	}
	return nil
}

// checkText refuses a text that is no valid JSON object.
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
	if !json.Valid(text) {
		return broken(text)
	}
	return nil
}

// broken returns the error of broken JSON with its place.
func broken(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	err := d.Decode(&json.RawMessage{})
	rest := text[d.InputOffset():]
	switch syntax, ok := errors.AsType[*json.SyntaxError](err); {
	case ok:
		return newByteError(int(syntax.Offset)-1, "broken JSON at ", ": "+syntax.Error())
	case err != nil:
		return errors.New("the JSON object is incomplete")
	case bytes.HasPrefix(rest, []byte("\r")):
		return errors.New("the lines end with a carriage return alone; save the file with the line ends of Unix or Windows")
	}
	return fmt.Errorf("%s follows the JSON object", clip(string(bytes.TrimSpace(rest))))
}

var fieldList = strings.Join(JobFields, ", ")

// JobFields are the fields of a job.
var JobFields = []string{
	"kind", "queue", "payload", "payload_base64", "delay", "at", "id", "priority", "max_attempts", "timeout", "retention",
	"expires", "unique", "unique_for", "unique_while", "on_duplicate", "await", "backoff", "backoff_base", "backoff_max", "wait_replicas",
	"group", "order",
}

// fill puts the fields of a job into a request. Their rules are those of the flags.
func fill(r *queue.Request, fields fieldValues, faults *FieldErrors) {
	if fields.get("payload_base64") != nil && string(fields.get("payload")) == "null" {
		fields[slices.IndexFunc(fields, func(f fieldValue) bool { return allFields[f.rank] == "payload" })].raw = nil
	}
	for _, pair := range [][2]string{{"payload", "payload_base64"}, {"delay", "at"}, {"id", "unique"}} {
		if fields.get(pair[0]) != nil && fields.get(pair[1]) != nil {
			faults.add(pair[1], "%s and %s: give one of them", pair[0], pair[1])
		}
	}
	if fields.get("delay") != nil || fields.get("at") != nil {
		r.Delay, r.At = 0, time.Time{}
	}
	if fields.get("unique") == nil { // these flags are defaults for the jobs with a key
		r.UniqueFor, r.UniqueWhile, r.OnDuplicate = 0, "", ""
	}
	for _, f := range fields {
		name, raw := allFields[f.rank], f.raw
		if raw == nil || f.rank >= len(JobFields) {
			continue
		}
		if err := fillOne(r, name, raw); err != nil {
			faults.add(name, "%s %s: %v", name, clip(string(raw)), err)
		}
	}
}

// examples are for fields that other programs often write as numbers.
var examples = map[string]string{
	"delay": ` such as "90s"`, "timeout": ` such as "90s"`, "retention": ` such as "90s"`, "at": ` such as "2027-01-31T08:30:00Z"`,
	"expires": ` such as "90s"`, "unique_for": ` such as "90s"`, "unique": ` such as "17"`,
	"backoff": ` such as "exponential"`, "backoff_base": ` such as "90s"`, "backoff_max": ` such as "90s"`,
	"group": ` such as "17"`, "order": ` such as "strict"`,
}

func fillOne(r *queue.Request, name string, raw json.RawMessage) (err error) {
	switch name {
	case "payload":
		r.Payload = bytes.Clone(raw)
		return nil
	case "await":
		r.Await, err = boolean(raw)
		return err
	case "priority":
		n, err := whole(raw, CheckPriority)
		r.Priority = queue.Priority(n)
		return err
	case "max_attempts":
		r.MaxAttempts, err = whole(raw, CheckAttempts)
		return err
	case "wait_replicas":
		r.WaitReplicas, err = whole(raw, CheckReplicas)
		return err
	}
	if raw[0] != '"' {
		return errors.New("must be a string" + examples[name])
	}
	return fillText(r, name, Unquote(raw))
}

func fillText(r *queue.Request, name, s string) (err error) {
	switch name {
	case "kind":
		r.Kind, err = s, Rule(queue.CheckName(name, s))
	case "queue":
		r.Queue, err = s, Rule(queue.CheckName(name, s))
	case "id":
		r.ID, err = s, Rule(queue.CheckID(s))
	case "payload_base64":
		if r.Payload, err = base64.StdEncoding.Strict().DecodeString(s); err != nil {
			err = errors.New("must be base64 with padding")
		}
	case "delay":
		r.Delay, err = Duration(s)
	case "at":
		r.At, err = Time(s)
	case "timeout":
		r.Timeout, err = Positive(s)
	case "expires":
		r.Expires, err = Positive(s)
	case "group":
		r.Group, err = Group(s)
	case "order":
		r.Order, err = Order(s)
	case "unique":
		r.Unique, err = Unique(s)
	case "unique_for":
		r.UniqueFor, err = UniqueFor(s)
	case "unique_while":
		r.UniqueWhile, err = UniqueWhile(s)
	case "on_duplicate":
		r.OnDuplicate, err = Duplicate(s)
	case "retention":
		r.Retention, err = Duration(s)
	case "backoff":
		r.Backoff.Growth, err = Growth(s)
	case "backoff_base":
		r.Backoff.Base, err = BackoffDelay(s)
	case "backoff_max":
		r.Backoff.Max, err = BackoffDelay(s)
	}
	return err
}

func boolean(raw json.RawMessage) (bool, error) {
	if string(raw) != "true" && string(raw) != "false" {
		return false, errors.New("must be true or false")
	}
	return raw[0] == 't', nil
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

// PrepareWebhook sets the default attempts of a webhook, replaces the group "host:" with that of
// its receiver, and returns the error of its payload. The job is stored all the same: the kind
// can have another handler in a program.
func PrepareWebhook(r *queue.Request) error {
	if r.Kind != webhook.Kind.Name() {
		return nil
	}
	r.MaxAttempts = cmp.Or(r.MaxAttempts, webhook.DefaultMaxAttempts)
	var request webhook.Request
	if err := request.UnmarshalJSON(r.Payload); err != nil {
		return err
	}
	if r.Group == store.HostGroup {
		r.Group = request.HostGroup()
	}
	return request.Check()
}
