// Package access decides who may use the HTTP API of a node. A caller sends a token, and the node's token file says
// which roles and queues that token has. A [Guard] checks each request against that file.
//
// Operators must be able to add and revoke tokens, and to renew the TLS certificate, without restarting the node.
// So the package checks whether its files have changed when it uses them, and then reads them again. It starts no
// goroutine.
package access

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// LookEvery is how long a busy node may take to notice a change of the token file. Checking the file for each
// request would be a twentieth of the node's work. A quiet node still checks for each request, until it has used up
// a burst of spareLooks checks.
const LookEvery = 100 * time.Millisecond

const spareLooks = 1000

// Errors of Identify and ByToken.
var (
	ErrNoToken      = errors.New("the request has no token")
	ErrUnknownToken = errors.New("the token is not in the token file of this node")
	ErrNoRole       = errors.New("the application gives this request no role")
)

// ExpiredError is the error of Identify and ByToken for a token that has expired.
type ExpiredError struct {
	Name string
	At   time.Time

	// The token's Caller may still finish the jobs that it leased before LeasedBefore, but may do nothing else.
	Caller       *Caller
	LeasedBefore time.Time
}

// leaseMargin allows for a poll that was open at the expiry, and for clocks that differ.
const leaseMargin = time.Minute

func (e *ExpiredError) Error() string {
	return fmt.Sprintf("token %s has expired on %s UTC", e.Name, e.At.UTC().Format("2006-01-02 at 15:04:05"))
}

// OpenName is the name of a caller that needs no token, see Options.Open.
const OpenName = "http-open"

var openCaller = &Caller{Name: OpenName, Roles: Roles, Queues: []string{"*"}}

// Options configures a Guard.
type Options struct {
	TokenFile string       // "": there are no tokens
	Open      bool         // requests sent directly over loopback need no token
	Plain     bool         // other machines may connect without TLS; see AdmitsPlain
	Warn      func(string) // receives each error in a changed file once; may be nil
}

// Guard identifies the callers of the API. It is safe for concurrent use.
type Guard struct {
	open  bool
	plain bool
	user  func(*http.Request) Caller // asks the application who sends a request; nil unless made by ForApplication

	looks           *rate.Limiter // limits how often the file is checked
	looksForUnknown *rate.Limiter // allows extra checks for an unknown token, so that a new token works at once

	mu     sync.Mutex
	file   watchedFile
	tokens []Token
	warner warner

	backdated sync.Map // Token.Hash -> time.Time: when an edit of the file made a valid token expire

	sentPlain, sentExpired lastUses // the uses of tokens without TLS and after their expiry, for Report
}

// New reads the token file and returns a Guard. A missing file and an invalid line are errors, but an empty file is
// not.
func New(o Options) (*Guard, error) {
	g := &Guard{open: o.Open, plain: o.Plain, file: watchedFile{path: o.TokenFile}, warner: warner{warn: o.Warn}}
	if o.TokenFile == "" {
		return g, nil
	}
	g.looks = rate.NewLimiter(rate.Every(LookEvery), spareLooks)
	g.looksForUnknown = rate.NewLimiter(rate.Every(LookEvery), spareLooks)
	_, err := g.file.refresh()
	if err == nil {
		g.tokens, err = ParseTokens(g.file.text)
	}
	if err != nil {
		return nil, fmt.Errorf("token file %s: %w", o.TokenFile, err)
	}
	return g, nil
}

// ForApplication returns a Guard without tokens. It asks the application for the name and the
// roles of each caller, and allows all queues.
func ForApplication(user func(*http.Request) Caller) *Guard { return &Guard{user: user} }

// IsMounted reports whether the Guard is from ForApplication.
func (g *Guard) IsMounted() bool { return g.user != nil }

// current returns the tokens that are in the file, or were there less than LookEvery ago.
func (g *Guard) current() []Token { return g.tokensWithin(g.looks) }

// tokensWithin returns the tokens, after checking the file for changes if the rate limiter allows that. If the
// changed file has invalid lines, it skips those lines and does not fall back to the old tokens, so that a typing
// error cannot keep a revoked token valid.
func (g *Guard) tokensWithin(limit *rate.Limiter) []Token {
	if g.file.path == "" {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !limit.Allow() {
		return g.tokens
	}
	changed, err := g.file.refresh()
	if !changed {
		return g.tokens
	}
	effect := "the node keeps the tokens that it read before"
	switch {
	case errors.Is(err, fs.ErrNotExist):
		g.tokens, effect = nil, "the node accepts no token"
	case err == nil:
		before := g.tokens
		g.tokens, err = ParseTokens(g.file.text)
		g.noteBackdated(before)
		effect = "the node accepts the tokens of the other lines"
	}
	if err != nil {
		err = fmt.Errorf("token file %s: %w; %s", g.file.path, err, effect)
	}
	g.warner.report(err)
	return g.tokens
}

// noteBackdated records the tokens that were valid until an edit of the file gave them an expiry in the past. Their
// workers may have leased jobs after that date, and may still finish those jobs. The caller holds mu.
func (g *Guard) noteBackdated(before []Token) {
	now := time.Now()
	for _, t := range g.tokens {
		wasValid := func(old Token) bool { return old.Hash == t.Hash && !old.HasExpired(now) }
		if t.HasExpired(now) && slices.ContainsFunc(before, wasValid) {
			g.backdated.Store(t.Hash, now)
		}
	}
}

func (g *Guard) expiredError(t Token) *ExpiredError {
	end := t.Expires
	if at, ok := g.backdated.Load(t.Hash); ok && at.(time.Time).After(end) {
		end = at.(time.Time)
	}
	return &ExpiredError{Name: t.Name, At: t.Expires, Caller: t.Caller, LeasedBefore: end.Add(leaseMargin)}
}

// On reports whether the API is currently enabled: it is open, an application has mounted it, or the file has a
// token. Expired tokens count too, here and in HasTokens.
func (g *Guard) On() bool { return g.open || g.IsMounted() || len(g.current()) > 0 }

// HasTokens reports whether the file has a token now.
func (g *Guard) HasTokens() bool { return len(g.current()) > 0 }

// Identify returns the caller of a request. A request with a token has only the rights of that token, even if it
// would have needed no token. The exception is a node with Options.Open and without any tokens. It ignores the
// token of a direct request over loopback, so that an application runs unchanged against "kelpie dev".
func (g *Guard) Identify(r *http.Request) (*Caller, error) {
	if g.IsMounted() {
		c := g.user(r)
		if len(c.Roles) == 0 {
			return nil, ErrNoRole
		}
		c.Queues, c.IsUser = []string{"*"}, true
		return &c, nil
	}
	secret := bearerOf(r)
	if g.open && isDirectLoopback(r) && (secret == "" || len(g.current()) == 0) {
		return openCaller, nil
	}
	c, err := g.ByToken(secret)
	if err != nil {
		return nil, err
	}
	return withUser(c, r)
}

// bearerOf returns the token in the header of a request, or "".
func bearerOf(r *http.Request) string {
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return strings.TrimSpace(secret)
}

// ByToken returns the caller that has this token.
func (g *Guard) ByToken(secret string) (*Caller, error) {
	t, err := g.find(secret)
	return t.Caller, err
}

// find returns the token with this secret, if it is valid. If the token has expired, find records its use for
// Report.
func (g *Guard) find(secret string) (Token, error) {
	if secret == "" {
		return Token{}, ErrNoToken
	}
	hash := []byte(HashOf(secret))
	t, err := g.findIn(g.current(), hash)
	if err == ErrUnknownToken {
		return g.findIn(g.tokensWithin(g.looksForUnknown), hash)
	}
	return t, err
}

func (g *Guard) findIn(tokens []Token, hash []byte) (Token, error) {
	for _, t := range tokens {
		if subtle.ConstantTimeCompare([]byte(t.Hash), hash) != 1 {
			continue
		}
		if now := time.Now(); t.HasExpired(now) {
			g.sentExpired.add(t.Hash, now)
			return Token{}, g.expiredError(t)
		}
		return t, nil
	}
	return Token{}, ErrUnknownToken
}

// proxyHeaders show that a proxy passed a request on.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

// IsProxied reports whether a request has a header of a proxy.
func IsProxied(r *http.Request) bool {
	return slices.ContainsFunc(proxyHeaders, func(name string) bool { return r.Header[name] != nil })
}

// isDirectLoopback reports whether a program on this machine sent the request itself. The
// check of Host prevents DNS rebinding.
func isDirectLoopback(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && IsLoopback(local.String()) && IsLoopback(r.RemoteAddr) && IsLoopback(r.Host) && !IsProxied(r)
}

// IsLoopback reports whether HOST or HOST:PORT is localhost or a loopback address. It does
// not resolve names.
func IsLoopback(address string) bool {
	host := (&url.URL{Host: address}).Hostname()
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsLoopback()
	}
	return strings.EqualFold(strings.TrimSuffix(host, "."), "localhost")
}
