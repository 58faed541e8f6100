package view

import (
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

func TestTheStartOfAPayloadIsOneLineOfText(t *testing.T) {
	for name, tt := range map[string]struct {
		start string
		more  int
		want  string
	}{
		"text stays":                      {`{"to":"<é>\n"}`, 0, `{"to":"<é>\n"}`},
		"control characters are escaped":  {"\x1b[2J\r\n\t\x7f\u009b\u2028", 0, `\x1b[2J\r\n\t\x7f\u009b\u2028`},
		"marks of direction are escaped":  {"a\u202eb\u2066", 0, `a\u202eb\u2066`},
		"binary bytes are escaped":        {"\x00\xff\xe2\x82", 0, `\x00\xff\xe2\x82`},
		"a split character is left out":   {"ab\xe2\x82", 1, "ab…"},
		"a whole last character is shown": {"ab€", 1, "ab€…"},
		"no payload has no text":          {"", 0, ""},
	} {
		if got := PayloadStart(queue.Record{PayloadStart: tt.start, PayloadSize: len(tt.start) + tt.more}); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}
