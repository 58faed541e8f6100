package access

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func shopUntil(expires time.Time) Caller {
	c := shop
	c.Expires = expires
	return c
}

func TestTheExpiryIsWrittenAndReadAgain(t *testing.T) {
	for field, expires := range map[string]time.Time{
		"expires=2027-03-01":           time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC),
		"expires=2027-03-01T12:30:00Z": time.Date(2027, 3, 1, 12, 30, 0, 0, time.UTC),
		"expires=2027-02-28T23:00:00Z": time.Date(2027, 3, 1, 0, 0, 0, 0, time.FixedZone("", 3600)),
	} {
		secret, line := NewToken(shopUntil(expires))
		start, ok := strings.CutSuffix(line, " "+field)
		if !ok {
			t.Fatalf("%q does not end with %s", line, field)
		}
		for _, text := range []string{line + " requests=5", start + " requests=5 " + field} {
			tokens, err := ParseTokens([]byte(text))
			check(t, err)
			if got := tokens[0]; !got.Expires.Equal(expires) || got.Requests != 5 || got.Hash != HashOf(secret) {
				t.Errorf("%q: %+v with hash %s", text, got.Caller, got.Hash)
			}
		}
	}
}

func TestParseTokensReturnsTheValidLinesOfAnyFile(t *testing.T) {
	hash := HashOf("secret")
	for field, want := range map[string]string{
		"expires=soon":                          `line 2: "expires=soon": expires must be a date like`,
		"expires=2027-02-30":                    "must be a date like",
		"expires=0001-01-01":                    "must be a date like",
		"expires=2027-03-01 expires=2028-03-01": "expires must be given only once",
		"requests=1 requests=2":                 "requests must be given only once",
		"expiry=2027-03-01":                     "expires=DATE and requests=N may follow",
	} {
		text := "a read * sha256:" + strings.ToUpper(hash) + "\r\nb read * sha256:" + HashOf("other") + " " + field
		saved, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes([]byte(text))
		check(t, err)
		tokens, err := ParseTokens(saved)
		if len(tokens) != 1 || tokens[0].Hash != hash || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v; want one token and %q", field, tokens, err, want)
		}
	}
}

func TestAnExpiredTokenFailsButKeepsTheAPIOn(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		secret, line := NewToken(shopUntil(time.Now().Add(24 * time.Hour)))
		g, err := New(Options{TokenFile: newFile(t, line)})
		check(t, err)
		time.Sleep(24*time.Hour - time.Nanosecond)
		_, err = g.ByToken(secret)
		check(t, err)
		time.Sleep(time.Nanosecond)
		c, err := g.ByToken(secret)
		if _, ok := errors.AsType[*ExpiredError](err); !ok || c != nil || err.Error() != "token shop has expired on 2000-01-02 at 00:00:00 UTC" {
			t.Errorf("%+v, %v", c, err)
		}
		if !g.On() || !g.HasTokens() {
			t.Error("the API needs no token any more")
		}
	})
}
