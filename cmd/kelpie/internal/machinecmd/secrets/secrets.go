// Package secrets changes the passwords, certificates and addresses in the files of one host. It runs on that host
// as root. The shell scripts of "kelpie machines" call it during an installation, a move to TLS, a rotation of the
// secrets or the replacement of a machine, and afterwards make Redis and the nodes read the files. Each function
// can be repeated after an interruption.
//
// A rotation must not lock anybody out, so it goes in this order: Begin makes the new secrets on one machine,
// Accept lets each machine accept them beside the old secrets, SetNode makes the nodes use them, Sign switches to
// the new certificate authorities, and Drop removes the old secrets.
//
// Redis and HTTP have separate authorities. A job can read the private key of its node, and Redis does not check
// the names in a certificate. So with a single authority, a job could pose as the master.
package secrets

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/machine"
)

// Host is the folder below which the files of a host are found. It is normally "", the real root. Tests use another
// folder, and so does the copy that Reissue prepares for a new host.
type Host string

// The kinds of changes.
const (
	TLS    = "tls"
	Rotate = "rotate"
)

// authority names the files of a certificate authority, which each of the three machines has.
type authority struct {
	purpose string
	signer  file // the certificate and the key with which new certificates are issued
	trusted file // the certificates of all authorities that are trusted now
}

var (
	forRedis    = authority{"Redis", inRedis("authority-redis.pem", ""), inRedis("ca.pem", "redis")}
	forHTTP     = authority{"HTTP", inRedis("authority-http.pem", ""), inRedis("http-ca.pem", "")}
	authorities = []authority{forRedis, forHTTP}
)

// change holds the new secrets of a move to TLS or of a rotation. It is stored in changeFile until the change is
// finished.
type change struct {
	ID          string            `json:"id"`
	Passwords   map[string]string `json:"passwords"`             // by user
	Authorities map[string]string `json:"authorities,omitempty"` // by purpose
	Token       string            `json:"token,omitempty"`
	TokenLine   string            `json:"token_line,omitempty"`
	OldTokens   []string          `json:"old_tokens,omitempty"` // hashes
	GossipKey   string            `json:"gossip_key,omitempty"`
}

// NewPassword returns a random password of hex digits, which needs no quoting in any file or URL.
func NewPassword() string {
	var random [24]byte
	rand.Read(random[:]) // never fails (crypto/rand)
	return hex.EncodeToString(random[:])
}

// Begin makes the new secrets of a change, and writes them to changeFile. Nothing uses them yet.
func (h Host) Begin(kind, id string) error {
	c := change{ID: id, Passwords: map[string]string{"peer": NewPassword()}, Authorities: map[string]string{}}
	if kind == Rotate {
		c.Passwords = map[string]string{"kelpie": NewPassword(), "enqueue": NewPassword(), "reader": NewPassword()}
		c.GossipKey = NewPassword()[:32]
		for _, old := range h.firstTokens() { // if the first token was revoked, no new one is made
			c.Token, c.TokenLine = access.NewToken(*old.Caller)
			c.OldTokens = append(c.OldTokens, old.Hash)
		}
	}
	for _, a := range authorities {
		if kind == TLS || h.has(a.signer) {
			var err error
			if c.Authorities[a.purpose], err = certs.NewAuthority(a.purpose); err != nil {
				return err
			}
		}
	}
	text, _ := json.Marshal(c) // it has only strings
	return h.write(changeFile, string(text)+"\n")
}

func (h Host) change() (c change, _ error) {
	if err := json.Unmarshal([]byte(h.read(changeFile)), &c); err != nil {
		return c, fmt.Errorf("%s: %w", changeFile.path, err)
	}
	return c, nil
}

// Accept adds the new passwords and authorities to the present ones. In a move to TLS it also issues the first
// certificate of Redis, and adds the user peer, with which the Redis servers and Sentinels then log in to each
// other.
func (h Host) Accept(address string) error {
	c, err := h.change()
	if err != nil {
		return err
	}
	for _, a := range authorities {
		if next := c.Authorities[a.purpose]; next != "" {
			err = errors.Join(err, h.write(a.trusted, certs.Public(h.read(a.trusted)+next)))
		}
	}
	if peer := c.Passwords["peer"]; peer != "" {
		return errors.Join(err, h.Sign(address), h.write(peerPassword, peer+"\n"),
			h.edit(redisUsers, withUser("peer", peer, machine.PeerInRedis)), h.edit(sentinelUsers, withUser("peer", peer, machine.PeerInSentinel)))
	}
	return errors.Join(err, h.Allow(c.Passwords, false))
}

// Sign makes the new authorities issue certificates from now on, and issues a new certificate for this machine's
// Redis.
func (h Host) Sign(address string) error {
	c, err := h.change()
	for _, a := range authorities {
		if err == nil {
			err = h.write(a.signer, c.Authorities[a.purpose])
		}
	}
	if err != nil {
		return err
	}
	return h.issue(forRedis, address, h, redisCertificate)
}

// Drop removes the old passwords and authorities, so that only the new ones are accepted.
func (h Host) Drop() error {
	c, err := h.change()
	if err != nil {
		return err
	}
	for _, a := range authorities {
		if next := c.Authorities[a.purpose]; next != "" {
			err = errors.Join(err, h.write(a.trusted, certs.Public(next)))
		}
	}
	return errors.Join(err, h.Allow(c.Passwords, true))
}

// Allow adds a password to each of the given users, in the ACL files of Redis and of the Sentinel. If the argument
// "only" is true, it also removes their other passwords.
func (h Host) Allow(passwords map[string]string, only bool) error {
	return errors.Join(h.edit(redisUsers, withPasswords(passwords, only)), h.edit(sentinelUsers, withPasswords(passwords, only)))
}

func (h Host) issue(a authority, address string, to Host, f file) error {
	certificate, err := certs.Issue(h.read(a.signer), address)
	if err != nil {
		return err
	}
	return to.write(f, certificate)
}

// Reissue prepares a copy of this machine's files for a new host: it replaces the certificates in the copy by
// certificates for the new host's address.
func (h Host) Reissue(address string, copied Host) (err error) {
	for f, a := range map[file]authority{redisCertificate: forRedis, nodeCertificate: forHTTP} {
		if copied.has(f) {
			err = errors.Join(err, h.issue(a, address, copied, f))
		}
	}
	return err
}

// Install sets up TLS on a machine on which nothing runs yet, so it does all stages of a move to TLS at once. If
// the authorities exist already, as after a purge of the package, it keeps them.
func (h Host) Install(address string) error {
	isNew := !h.has(secureFile)
	if isNew {
		if err := errors.Join(h.Begin(TLS, "install"), h.Accept(address), h.remove(changeFile)); err != nil {
			return err
		}
	}
	n, err := h.ForNode(address)
	if err != nil {
		return err
	}
	return errors.Join(h.SetNode(n, TLS, false), h.SetNode(n, TLS, true), h.write(secureFile, ""))
}

// GossipKey returns the new key for the gossip between nodes that a rotation has made.
func (h Host) GossipKey() (string, error) {
	c, err := h.change()
	return c.GossipKey, err
}

// withUser returns an edit that adds a user to an ACL file, or replaces it.
func withUser(user, password, rights string) func(string) string {
	return withLine("user "+user+" ", fmt.Sprintf("user %s on >%s %s", user, password, rights))
}

// withPasswords returns an edit of an ACL file that leaves all rights, and all other users, as they are.
func withPasswords(passwords map[string]string, only bool) func(string) string {
	return byLine(func(line string) string {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] != "user" || passwords[words[1]] == "" {
			return line
		}
		var kept []string
		added := ">" + passwords[words[1]]
		for _, word := range words {
			if isPassword := word[0] == '>' || word[0] == '#'; word != added && !(isPassword && only) {
				kept = append(kept, word)
			}
		}
		return strings.Join(append(kept, added), " ")
	})
}
