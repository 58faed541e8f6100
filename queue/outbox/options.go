package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

var errWaitReplicas = errors.New("a row cannot wait for replicas; set the replicas of the relay")

// writeOptions returns the column options, or "" if it has no field. It has the fields of a job
// file, so a new option of jobs needs no new column. binary is a payload that is not text.
func writeOptions(j *queue.JobOptions, binary []byte, traceparent string) (string, error) {
	fields := map[string]any{}
	for i := range input.Options {
		if o := &input.Options[i]; o.In&input.InJob != 0 {
			if v := o.Get(j); v != nil {
				fields[o.Name] = v
			}
		}
	}
	if binary != nil {
		fields["payload_base64"] = binary
	}
	if traceparent != "" {
		fields["traceparent"] = traceparent
	}
	if len(fields) == 0 {
		return "", nil
	}
	text, err := json.Marshal(fields)
	return string(text), err
}

// readOptions adds the column options to a request, and returns its traceparent.
func readOptions(text []byte, r *queue.Request) (traceparent string, err error) {
	text = bytes.TrimSpace(plaintext.Decode(text))
	switch {
	case len(text) == 0, string(text) == "null", string(text) == "[]": // PHP writes an empty object so
		return "", nil
	case text[0] != '{':
		return "", errors.New(`must be a JSON object such as {"delay":"90s"}`)
	case json.Valid(text): // input.Job explains broken JSON
		if text, traceparent, err = jobFields(text, r.Payload != nil); err != nil {
			return "", err
		}
	}
	if err = input.Job(text, r); err == nil && r.WaitReplicas != 0 {
		err = fmt.Errorf("wait_replicas: %w", errWaitReplicas)
	}
	return traceparent, err
}

// jobFields takes the traceparent out of an object, and refuses the fields that have a column.
func jobFields(object []byte, hasPayload bool) (rest []byte, traceparent string, err error) {
	var fields [][]byte
	for name, value := range input.Fields(object) {
		switch {
		case name == "kind", name == "queue", name == "payload":
			return nil, "", fmt.Errorf("%s belongs in the column %[1]s", name)
		case name == "payload_base64" && hasPayload && string(value) != "null":
			return nil, "", errors.New("payload_base64 and the column payload: give one of them")
		case name == "traceparent":
			_ = json.Unmarshal(value, &traceparent) // an invalid one is ignored, as in HTTP
		default:
			quoted, _ := json.Marshal(name)
			fields = append(fields, append(append(quoted, ':'), value...))
		}
	}
	return fmt.Appendf(nil, "{%s}", bytes.Join(fields, []byte(","))), traceparent, nil
}

// typeKey is the key of the metadata under which a row has the mark of the Go type that has written its payload. A
// relay of release 1.9 would refuse a row with a new field.
const typeKey = "kelpie.type"

// putTypeMark moves the mark of a request into its metadata, unless the metadata is too full for it.
func putTypeMark(r *queue.Request) {
	if mark := *r.TypeMark(); mark != "" {
		if meta := r.Meta.With(typeKey, string(mark)); jobdata.CheckMeta(meta) == nil {
			r.Meta = meta
		}
	}
}

// takeTypeMark undoes putTypeMark, so that the job has only the metadata that its user has given it.
func takeTypeMark(r *queue.Request) {
	if mark := jsonshape.Mark(r.Meta.Get(typeKey)); mark.IsValid() {
		pairs := r.Meta.Map()
		delete(pairs, typeKey)
		*r.TypeMark(), r.Meta = mark, jobdata.MetaOf(pairs)
	}
}
