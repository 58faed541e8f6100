package input

import (
	"strings"
	"testing"
)

func TestDamagedJSONIsToldFromOtherBytes(t *testing.T) {
	for payload, want := range map[string]string{
		"\uFEFF{}": "byte order mark", "\uFEFF17": "byte order mark",
		"\xff\xfe{\x00\"\x00a\x00\"\x00:\x001\x00}\x00": "UTF-16", "\x00[\x001\x00]": "UTF-16",
		"\x00{\x00}": "UTF-16", "// to Ada\n{}": "comment", "# to Ada\r\n[1, 2]": "comment", "/* to\nAda */ {}": "comment",
		"```json\n{\"a\":1}\n```\n": "fence", `{"a":1,}`: "invalid character", `[1,2,]`: "invalid character", `{"a":`: "end of JSON",
		`{to:"ada"}`: "invalid character", `{'to':'ada'}`: "invalid character", `{“to”:1}`: "invalid character",
		`{"a":1}`: "", "null": "", "plain text": "", "[info] started": "", "[section]\nkey=1": "", "{{ template }}": "",
		"# Title\n\nText": "", "\x89PNG\x00\x00": "", "<a/>": "",
	} {
		err := DamagedJSON([]byte(payload))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", payload, err, want)
		}
	}
}
