package flows

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseAdded(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		` { "payload" : {"n": 1.0} , "step":"a" } `: `a "{\"n\": 1.0}" <nil>`,
		`{"step":"a"}`:                `a "" <nil>`,
		`{"step":"a","payload":null}`: `a "null" <nil>`,
		`{"step":"a","payload":null,"payload_base64":"/wA="}`: `a "\xff\x00" <nil>`,
		`{"step":"a","payload":"x","payload_base64":null}`:    `a "\"x\"" <nil>`,
		`{"step":"a","payload":1,"payload_base64":""}`:        "give one of them",
		`{"step":"a","payload_base64":"/wA"}`:                 "must be base64 with padding",
		`{"step":"a","payload_base64":[1]}`:                   "must be base64 with padding",
		`{"step":"a","delay":"1s"}`:                           `unknown field "delay"`,
		`{"Step":"a"}`:                                        `unknown field "Step"`,
		`{"step":"a","step":"b"}`:                             `duplicate field "step"`,
		`{"step":null,"payload":1}`:                           "step is missing",
		`{"step":7}`:                                          "step 7: must be a string",
		`{"step":"a"}{"step":"a"}`:                            "must be a JSON object",
		`{"step":"a"`:                                         "must be a JSON object",
		`null`:                                                "must be a JSON object",
		``:                                                    "must be a JSON object",
		"{\"step\":\"a\",\"payload\":\"\xe4\"}":               "byte 24 (0xE4) is not UTF-8",
	} {
		step, payload, err := ParseAdded([]byte(text))
		if got := fmt.Sprintf("%s %q %v", step, payload, err); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}
