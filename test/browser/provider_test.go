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
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type object = map[string]any

var base64URL = base64.RawURLEncoding.EncodeToString

// slowAnswer is longer than the 2 s after which a page opens a broken stream again.
const slowAnswer = 2500 * time.Millisecond

// provider is an OpenID Connect provider that asks for the user's name at each login.
// It refuses a scope that it does not know, as Microsoft Entra ID and Keycloak do.
type provider struct {
	url            string
	hasGroupsScope atomic.Bool // it knows the scope "groups", and sends the groups only for that scope
	isSlow         atomic.Bool // its form comes after slowAnswer
}

func startProvider(t *testing.T, groups map[string][]string) *provider {
	key, mux := must(rsa.GenerateKey(rand.Reader, 2048)), http.NewServeMux()
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	p := &provider{url: server.URL}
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
		name, scopes, _ := strings.Cut(r.FormValue("code"), " ")
		claims := object{"iss": server.URL, "aud": "kelpie", "sub": name, "email": name + "@example.com", "exp": time.Now().Add(time.Hour).Unix()}
		if !p.hasGroupsScope.Load() || slices.Contains(strings.Fields(scopes), "groups") {
			claims["groups"] = groups[name]
		}
		return object{"access_token": name, "token_type": "Bearer", "expires_in": 3600, "id_token": signed(key, claims)}
	})
	mux.HandleFunc("GET /login", p.showForm)
	mux.HandleFunc("POST /login", func(w http.ResponseWriter, r *http.Request) {
		sendBack(w, r, "code", r.FormValue("user")+" "+r.FormValue("scope"))
	})
	return p
}

func (p *provider) showForm(w http.ResponseWriter, r *http.Request) {
	known := []string{"openid", "email", "profile"}
	if p.hasGroupsScope.Load() {
		known = append(known, "groups")
	}
	for scope := range strings.FieldsSeq(r.FormValue("scope")) {
		if !slices.Contains(known, scope) {
			sendBack(w, r, "error", "invalid_scope")
			return
		}
	}
	if p.isSlow.Load() {
		select {
		case <-time.After(slowAnswer):
		case <-r.Context().Done():
		}
	}
	fmt.Fprint(w, `<!doctype html><link rel="icon" href="data:,"><form method="post">Company login <input name="user"></form>`)
}

// sendBack redirects the browser to oauth2-proxy with the outcome of a login.
func sendBack(w http.ResponseWriter, r *http.Request, name, value string) {
	query := url.Values{name: {value}, "state": {r.FormValue("state")}}
	http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+query.Encode(), http.StatusSeeOther)
}

func signed(key *rsa.PrivateKey, claims object) string {
	text := base64URL([]byte(`{"alg":"RS256"}`)) + "." + base64URL(must(json.Marshal(claims)))
	sum := sha256.Sum256([]byte(text))
	return text + "." + base64URL(must(rsa.SignPKCS1v15(nil, key, crypto.SHA256, sum[:])))
}
