package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// verify is what a receiver does: it knows one secret, the headers and the raw
// body, and nothing of this package.
func verify(secret string, got seen, now time.Time) error {
	sec, err := strconv.ParseInt(got.header.Get("webhook-timestamp"), 10, 64)
	if err != nil {
		return err
	}
	if age := now.Unix() - sec; age > 300 || age < -300 {
		return fmt.Errorf("a time stamp %d s old looks like a replay", age)
	}
	key, err := base64.StdEncoding.DecodeString(secret[len("whsec_"):])
	if err != nil {
		return err
	}
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.%s", got.header.Get("webhook-id"), got.header.Get("webhook-timestamp"), got.body)
	want := mac.Sum(nil)
	for _, signature := range strings.Split(got.header.Get("webhook-signature"), " ") {
		version, text, _ := strings.Cut(signature, ",")
		if sum, err := base64.StdEncoding.DecodeString(text); err == nil && version == "v1" && subtle.ConstantTimeCompare(sum, want) == 1 {
			return nil
		}
	}
	return fmt.Errorf("no signature of %q fits", got.header.Get("webhook-signature"))
}

func TestSignatureIsTheOneOfStandardWebhooks(t *testing.T) {
	t.Parallel()
	s, err := newSigner([]string{"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"})
	if err != nil {
		t.Fatal(err)
	}
	got := s.sign("shop.example", "msg_p5jXN8AQM9LWM0D4loKWxJek", time.Unix(1614265330, 0), []byte(`{"test": 2432232314}`))
	if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func secretOf(b string) string {
	return "whsec_" + base64.StdEncoding.EncodeToString([]byte(strings.Repeat(b, 32)))
}

// Case C164.
func TestEveryAttemptIsSignedAnew(t *testing.T) {
	t.Parallel()
	var clock atomic.Int64 // seconds
	clock.Store(noon.Unix())
	var calls atomic.Int32
	r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) <= 5 {
			w.WriteHeader(503)
		}
	})
	before, after := secretOf("a"), secretOf("b")
	in := Request{URL: r.URL, Body: []byte("{ \"name\": \"Zoë <日本> \\u00e9\" }")}
	for i, secrets := range [][]string{{before}, {before}, {after, before}, {after, before}, {after}, {after}} { // rotated in between
		h := handler(t, Options{Secrets: secrets})
		h.now = func(*queue.Info) time.Time { return time.Unix(clock.Load(), 0) }
		v := try(t, h, in)
		if want := map[bool]fate{true: again, false: delivered}[i < 5]; v.fate != want {
			t.Fatalf("attempt %d: fate %v, %v", i+1, v.fate, v.err)
		}
		got := r.requests()[i]
		for _, secret := range secrets {
			if err := verify(secret, got, time.Unix(clock.Load(), 0)); err != nil {
				t.Errorf("attempt %d: %v", i+1, err)
			}
		}
		if got.header.Get("webhook-id") != "job-1" || string(got.body) != string(in.Body) {
			t.Errorf("attempt %d: another id or body: %+v", i+1, got)
		}
		if err := verify(secretOf("c"), got, time.Unix(clock.Load(), 0)); err == nil {
			t.Error("the verifier accepts anything")
		}
		clock.Add(240) // 20 min over all
	}
	if err := verify(before, r.requests()[0], time.Unix(clock.Load(), 0)); err == nil {
		t.Error("the verifier accepts a replay")
	}
}

func TestReceiverGetsNoSignatureOfAnother(t *testing.T) {
	t.Parallel()
	common, shop, newShop, bank, v6 := secretOf("a"), secretOf("b"), secretOf("c"), secretOf("d"), secretOf("e")
	s, err := newSigner([]string{common, "Shop.Example:8443=" + newShop, "shop.example=" + shop, "münchen.example=" + bank, "[::1]=" + v6})
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]string{common: "common", shop: "shop", newShop: "new shop", bank: "bank", v6: "v6"}
	for host, want := range map[string][]string{
		"other.example": {common}, "a.shop.example": {common},
		"shop.example": {newShop, shop}, "SHOP.example.": {newShop, shop}, "ｓhop.example": {newShop, shop},
		"xn--mnchen-3ya.example": {bank}, "München.example": {bank},
		"::1": {v6}, "0:0::1": {v6}, "127.0.0.1": {common},
	} {
		got := strings.Fields(s.sign(host, "job-1", noon, []byte("{}")))
		if len(got) != len(want) {
			t.Errorf("%s gets %d signatures, want %d", host, len(got), len(want))
			continue
		}
		for i, secret := range want {
			only, err := newSigner([]string{secret})
			if err != nil {
				t.Fatal(err)
			}
			if got[i] != only.sign(host, "job-1", noon, []byte("{}")) {
				t.Errorf("%s: signature %d is not of the secret %s", host, i+1, names[secret])
			}
		}
	}
}

func TestSecretOfAHostThatIsNone(t *testing.T) {
	t.Parallel()
	for secret, want := range map[string]string{
		"=" + secretOf("a"):                          `webhook secret 1: the text before "=" must be the host of a receiver`,
		"https://shop.example/hook=" + secretOf("a"): "must be the host",
		"shop.example=geheim":                        "must be whsec_ and the base64 of 24 to 64 bytes",
		"shop.example":                               "must be whsec_",
		"geheim==":                                   "must be whsec_",
	} {
		_, err := newSigner([]string{secret})
		if checkFault(t, err, want); err != nil && strings.Contains(err.Error(), "geheim") {
			t.Errorf("a secret is repeated: %v", err)
		}
	}
}

func TestSignedIDMustNotContainAFullStop(t *testing.T) {
	t.Parallel()
	r := receive(t, ok)
	h := handler(t, Options{Secrets: []string{secretOf("a")}})
	if v := h.attempt(t.Context(), &queue.Info{ID: "order.17"}, Request{URL: r.URL}); v.fate != discarded || !strings.Contains(v.err.Error(), "full stop") {
		t.Errorf("fate %v, %v", v.fate, v.err)
	}
	if v := handler(t, Options{}).attempt(t.Context(), &queue.Info{ID: "order.17"}, Request{URL: r.URL}); v.fate != delivered {
		t.Errorf("unsigned: fate %v, %v", v.fate, v.err)
	}
}
