package dashboard

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator edits a payload in a textarea, but a browser does not send that text back unchanged. It sends each
// line end as LF or CRLF, and replaces NUL and invalid UTF-8. An edit of the priority could thus corrupt the
// payload. So the form shows only a payload that it can restore exactly, and stores the payload only if the user
// has changed its text.

// maxPayloadField is the most bytes that a payload can take in a form. In the worst case it consists of line ends,
// each of which is sent as the 6 bytes %0D%0A.
const maxPayloadField = 6 * queue.DefaultMaxPayload

// payloadField is the textarea of a payload.
type payloadField struct {
	Text   string // its lines end with LF
	Digest string // of the text that the form began with
	CRLF   bool   // the lines of the payload end with CRLF
	IsJSON bool   // the stored payload is JSON, so only JSON can replace it
}

// payloadFieldOf returns the field for a stored payload. Its text is empty if a textarea cannot show the payload.
func payloadFieldOf(payload []byte) payloadField {
	isJSON := input.IsJSON(payload)
	if payloadObstacle(payload) != "" {
		payload = nil
	}
	text := withLF(string(payload))
	return payloadField{text, digest(text), len(text) < len(payload), isJSON}
}

// payloadObstacle says why a textarea cannot show a payload, or returns "". The text completes the sentence "The
// payload ...".
func payloadObstacle(payload []byte) string {
	pairs := bytes.Count(payload, []byte("\r\n"))
	switch {
	case len(payload) > queue.DefaultMaxPayload:
		return "is larger than " + size(queue.DefaultMaxPayload)
	case !utf8.Valid(payload):
		return "is not valid UTF-8"
	case bytes.IndexByte(payload, 0) >= 0:
		return "has a NUL byte"
	case bytes.Count(payload, []byte("\r")) > pairs:
		return "has a CR without an LF"
	case pairs > 0 && bytes.Count(payload, []byte("\n")) > pairs:
		return "ends some lines with CRLF and others with LF"
	}
	return ""
}

func (r *request) payloadField() payloadField {
	return payloadField{withLF(r.PostForm.Get("text")), r.value("old_text"), r.value("crlf") != "", r.value("old_json") != ""}
}

func (p payloadField) hasChanged() bool { return digest(p.Text) != p.Digest }

// bytes returns the payload that the field stands for. It is never nil.
func (p payloadField) bytes() []byte {
	if p.CRLF {
		return []byte(strings.ReplaceAll(p.Text, "\n", "\r\n"))
	}
	return []byte(p.Text)
}

func withLF(text string) string { return strings.ReplaceAll(text, "\r\n", "\n") }

func digest(text string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(text))) }
