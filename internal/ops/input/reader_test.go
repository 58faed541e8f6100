package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

func TestLinesReadsInBoundedMemory(t *testing.T) {
	long := strings.Repeat("x", MaxLine+1)
	for name, tt := range map[string]struct {
		in   string
		want []string
	}{
		"nothing has no lines":                        {"", nil},
		"the last line needs no end":                  {"a\nb", []string{"a", "b"}},
		"ends of Windows are ends":                    {"a\r\nb\r\n", []string{"a", "b"}},
		"an empty line counts":                        {"a\n\nb\n", []string{"a", "", "b"}},
		"a byte order mark is no data":                {"\xef\xbb\xbfa\n", []string{"a"}},
		"a line over the buffer is whole":             {strings.Repeat("y", 300<<10) + "\nb\n", []string{strings.Repeat("y", 300<<10), "b"}},
		"a line of full length is whole":              {long[:MaxLine-1] + "\nb\n", []string{long[:MaxLine-1], "b"}},
		"a longer one is skipped, and the next comes": {long + "\nb\n", []string{"<long>", "b"}},
		"a longer one can be the last":                {"a\n" + long, []string{"a", "<long>"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := NewLines(strings.NewReader(tt.in))
			var got []string
			for {
				line, err := l.Next()
				if errors.Is(err, ErrLongLine) {
					line = []byte("<long>")
				} else if err != nil {
					break
				}
				got = append(got, string(line))
			}
			if fmt.Sprint(got) != fmt.Sprint(tt.want) {
				t.Errorf("lines of %d bytes: got %d lines, want %d", len(tt.in), len(got), len(tt.want))
			}
			if l.bytes != int64(len(tt.in)) {
				t.Errorf("%d bytes counted, want %d", l.bytes, len(tt.in))
			}
		})
	}
}

// FuzzJob compares the payload of a job with what encoding/json reads.
func FuzzJob(f *testing.F) {
	for _, text := range []string{`{}`, `{ } `, `{"kind":"a"}`, `{ "p\u0061yload" : [ {"a":"\\\"},:"} , 1e999 ] , "kind":"\u0061" } `, `{"kind":"a"}x`, `{"":1}`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var got queue.Request
		err := Job(text, &got)
		var want map[string]json.RawMessage
		if err == nil && (json.Unmarshal(text, &want) != nil || want["payload_base64"] == nil && !bytes.Equal(got.Payload, want["payload"])) {
			t.Errorf("%q has the payload %q, want %q", text, got.Payload, want["payload"])
		}
	})
}
