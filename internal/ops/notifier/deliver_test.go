package notifier

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// The receiver answers as Google Chat does, which refuses each field but text.
func TestAfterTheStatus400AMessageIsSentWithOnlyItsText(t *testing.T) {
	t.Parallel()
	const whole, short = `{"text":"a \"b\"","event":"appeared"}`, `{"text":"a \"b\""}`
	for name, tt := range map[string]struct {
		payload, accepted string
		refusal           int
		want              string
	}{
		"a chat that takes all fields": {whole, whole, 400, whole},
		"a chat that takes only text":  {whole, short, 400, whole + short},
		"a chat that refuses both":     {whole, "", 400, whole + short + "answer 400 Bad Request"},
		"another status":               {whole, short, 500, whole + "answer 500 Internal Server Error"},
		"a message with only text":     {short, "", 400, short + "answer 400 Bad Request"},
	} {
		var got strings.Builder
		chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body := string(testkit.Must(io.ReadAll(r.Body)))
			got.WriteString(body)
			if body != tt.accepted {
				w.WriteHeader(tt.refusal)
			}
		}))
		claim := new(jobrun.Claim)
		claim.ID, claim.Payload = "a", []byte(tt.payload)
		err := Target(chat.URL).Post()(t.Context(), claim)
		chat.Close()
		if err != nil {
			got.WriteString(err.Error())
		}
		if got.String() != tt.want {
			t.Errorf("%s: %s, want %s", name, &got, tt.want)
		}
	}
}
