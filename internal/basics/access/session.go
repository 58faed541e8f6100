package access

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"time"
)

// A browser sends its cookies to every port of a host, so a cookie can end up in the log of any local web server.
// The cookie of a login therefore must not be the token. It is a session: a random id, the time of the login and the
// token, encrypted with a key that is derived from the token's hash in the token file.
//
//   - Each node with that line in its token file can open the session, also while Redis is down.
//   - The cookie alone does not reveal the token, and the HTTP API does not accept it.
//   - The token file alone cannot forge a session, because a session must contain the token itself.
//   - A session ends when its token is revoked or expires. Package dashboard records logouts.

// SessionLasts is how long a login is valid.
const SessionLasts = 30 * 24 * time.Hour

// ErrSessionEnded is the error for a session that is too old or damaged, or whose user has logged out.
var ErrSessionEnded = errors.New("the login has ended")

// hintDigits is how many digits of the token's hash precede a session, so that a node need not try each key.
const hintDigits = 6

// Session is one login of one browser.
type Session struct {
	ID    string
	Began time.Time
}

type sealedSession struct {
	Session
	Token string
}

// NewSession returns the value of a cookie for a token that the caller has checked.
func NewSession(secret string) string {
	hash := HashOf(secret)
	plain, _ := json.Marshal(sealedSession{Session{rand.Text(), time.Now()}, secret}) // plain fields cannot fail
	return hash[:hintDigits] + "." + base64.RawURLEncoding.EncodeToString(sessionCipher(hash).Seal(nil, nil, plain, nil))
}

// BySession returns the session in the value of a cookie, and its caller. Apart from ErrSessionEnded, it has the errors of ByToken.
func (g *Guard) BySession(cookie string) (Session, *Caller, error) {
	s, err := g.unseal(cookie)
	if err != nil {
		return Session{}, nil, err
	}
	if time.Since(s.Began) > SessionLasts {
		return Session{}, nil, ErrSessionEnded
	}
	caller, err := g.ByToken(s.Token)
	return s.Session, caller, err
}

func (g *Guard) unseal(cookie string) (s sealedSession, _ error) {
	hint, text, _ := strings.Cut(cookie, ".")
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(hint) != hintDigits {
		return s, ErrSessionEnded
	}
	for _, t := range g.current() {
		if !strings.HasPrefix(t.Hash, hint) {
			continue
		}
		plain, err := sessionCipher(t.Hash).Open(nil, nil, sealed, nil)
		if err == nil && json.Unmarshal(plain, &s) == nil {
			return s, nil
		}
	}
	return s, ErrUnknownToken
}

func sessionCipher(tokenHash string) cipher.AEAD {
	key := sha256.Sum256([]byte("kelpie session " + tokenHash))
	block, _ := aes.NewCipher(key[:])              // the size of the key is valid
	aead, _ := cipher.NewGCMWithRandomNonce(block) // the block is AES
	return aead
}
