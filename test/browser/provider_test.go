package browser

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"
)

type object = map[string]any

var base64URL = base64.RawURLEncoding.EncodeToString

// startProvider starts an OpenID Connect provider that asks for the user's name at each login.
func startProvider(t *testing.T, groups map[string][]string) (address string) {
	key, mux := must(rsa.GenerateKey(rand.Reader, 2048)), http.NewServeMux()
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	answer := func(pattern string, body func(*http.Request) object) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(body(r))
		})
	}
	answer("/.well-known/openid-configuration", func(*http.Request) object {
		return object{"issuer": server.URL, "authorization_endpoint": server.URL + "/login", "token_endpoint": server.URL + "/token", "jwks_uri": server.URL + "/keys"}
	})
	answer("/keys", func(*http.Request) object {
		return object{"keys": []object{{"kty": "RSA", "n": base64URL(key.N.Bytes()), "e": "AQAB"}}}
	})
	answer("/token", func(r *http.Request) object {
		name := r.FormValue("code")
		return object{"access_token": name, "token_type": "Bearer", "expires_in": 3600, "id_token": signed(key, object{
			"iss": server.URL, "aud": "kelpie", "sub": name, "email": name + "@example.com", "groups": groups[name], "exp": time.Now().Add(time.Hour).Unix(),
		})}
	})
	mux.HandleFunc("GET /login", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<!doctype html><link rel="icon" href="data:,"><form method="post">Company login <input name="user"></form>`)
	})
	mux.HandleFunc("POST /login", func(w http.ResponseWriter, r *http.Request) {
		query := url.Values{"code": {r.FormValue("user")}, "state": {r.FormValue("state")}}
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+query.Encode(), http.StatusSeeOther)
	})
	return server.URL
}

func signed(key *rsa.PrivateKey, claims object) string {
	text := base64URL([]byte(`{"alg":"RS256"}`)) + "." + base64URL(must(json.Marshal(claims)))
	sum := sha256.Sum256([]byte(text))
	return text + "." + base64URL(must(rsa.SignPKCS1v15(nil, key, crypto.SHA256, sum[:])))
}
