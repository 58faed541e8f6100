package queue

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestJSONThatIsNotUTF8IsNeverDecodedToAnotherText(t *testing.T) {
	t.Parallel()
	type customer struct {
		Name string
		Raw  json.RawMessage
	}
	kind := Define[customer]("k")
	for _, payload := range []string{"{\"Name\":\"M\xfcller\"}", "\uFEFF{\"Name\":\"5 \x80\"}"} {
		if got, err := kind.Decode([]byte(payload)); err == nil || !strings.Contains(err.Error(), "is not UTF-8") {
			t.Errorf("%q was decoded to %q, %v", payload, got.Name, err)
		}
	}
	for _, payload := range []string{"{\"Name\":\"\uFFFD\"}", "{\"Raw\":\"M\xfcller\"}", "{\"Unread\":\"M\xfcller\"}"} {
		if _, err := kind.Decode([]byte(payload)); err != nil {
			t.Errorf("%q loses nothing, but is refused: %v", payload, err)
		}
	}
}
