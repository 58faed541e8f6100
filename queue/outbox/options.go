package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

// An outbox table has columns for a job's kind, queue and payload. All other settings of the job share the column
// options, as one JSON object such as {"delay":"90s"}. So users need not migrate their tables when jobs get a new
// option.
//
// The functions here write that column when a Go program inserts a row, and parse it when a relay reads the row. An
// application in any language can also write the column with plain SQL, so the parser must explain mistakes.

var errWaitReplicas = errors.New("a row cannot wait for replicas; set the replicas of the relay")

// writeOptions returns the text for the column options, or "" if no option is set. The fields are the same as in a
// job file. binary is a payload that is not text, and therefore cannot be stored in the column payload.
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

// readOptions parses the column options into the request r. It returns the row's traceparent, which links the job
// to the trace of the code that inserted the row.
func readOptions(text []byte, r *queue.Request) (traceparent string, err error) {
	text = bytes.TrimSpace(plaintext.Decode(text))
	switch {
	case len(text) == 0, string(text) == "null", string(text) == "[]": // PHP encodes an empty object as []
		return "", nil
	case text[0] != '{':
		return "", errors.New(`must be a JSON object such as {"delay":"90s"}`)
	case json.Valid(text): // broken JSON goes straight to input.Job, which explains the mistake
		if text, traceparent, err = jobFields(text, r.Payload != nil); err != nil {
			return "", err
		}
	}
	if err = input.Job(text, r); err == nil && r.WaitReplicas != 0 {
		err = fmt.Errorf("wait_replicas: %w", errWaitReplicas)
	}
	return traceparent, err
}

// jobFields returns the JSON object without its field traceparent, and the value of that field. It refuses kind,
// queue and payload, because they have columns of their own.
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

// typeKey is the metadata key under which a row carries its type mark, which identifies the Go type that encoded
// the payload. The mark travels in the metadata, because a relay of release 1.9 would refuse a row with an unknown
// option.
const typeKey = "kelpie.type"

// putTypeMark copies the type mark of a request into its metadata, unless the metadata would then exceed its
// limits.
func putTypeMark(r *queue.Request) {
	if mark := *queuecontrol.Private.TypeMark(r); mark != "" {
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
		*queuecontrol.Private.TypeMark(r), r.Meta = mark, jobdata.MetaOf(pairs)
	}
}
