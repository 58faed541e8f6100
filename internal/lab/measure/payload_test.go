package measure

import (
	"encoding/json"
	"testing"
)

func TestAJSONPayloadHasItsSizeAndItsNumber(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, 123, 49_999_999} {
		p := jsonPayload(n, 200)
		var m mail
		if err := json.Unmarshal(p, &m); err != nil || m.N != n || len(p) != 200 || numberIn(p, n+1) != n {
			t.Errorf("job %d: %s: %v", n, p, err)
		}
	}
	for text, want := range map[string]int{`{"n": 7, "to": ""}`: 7, `{"n":200,"to":""}`: -1, `{"n":-1,"to":""}`: -1, `{"n":"seven"}`: -1, "{\x00\x00\x00\x00\x00\x00\x00": 123} {
		if got := numberIn([]byte(text), 200); got != want {
			t.Errorf("%q has the number %d, want %d", text, got, want)
		}
	}
}
