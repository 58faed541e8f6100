package cluster

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/memberlist"
)

// Any process that can reach the gossip port could join the cluster, so gossip is encrypted with a key that all
// nodes share. This file turns an operator's text into such a key, and changes the keys of a running node. A node
// encrypts with its first key and accepts all its keys, so that the nodes can switch to a new key one after the
// other without losing each other.

// NewKey returns a random key of 32 bytes for Config.Keys.
func NewKey() []byte {
	key := make([]byte, 32)
	rand.Read(key) // never fails (crypto/rand)
	return key
}

const (
	minPassphrase = 16
	maxPassphrase = 1024
	keyRounds     = 100_000 // makes it slow to guess a passphrase from a recorded packet
)

// ParseKey reads a key from text. 32 bytes in base64 (`openssl rand -base64
// 32`) are the key itself. Any other text of 16 to 1024 printable ASCII
// characters without space is a passphrase; the key is derived from it by
// PBKDF2 with SHA-256, which takes about 20 ms. The error does not contain s.
func ParseKey(s string) ([]byte, error) {
	if raw := rawKey(s); raw != nil {
		return raw, nil
	}
	if err := CheckKey(s); err != nil {
		return nil, err
	}
	return pbkdf2.Key(sha256.New, s, []byte("kelpie gossip"), keyRounds, 32)
}

// CheckKey returns the error that ParseKey would return, without the slow derivation of a key.
func CheckKey(s string) error {
	if rawKey(s) == nil && (len(s) < minPassphrase || len(s) > maxPassphrase || !printable(s)) {
		return errors.New("must be 32 bytes in base64 (openssl rand -base64 32), or a passphrase of 16 to 1024 printable ASCII characters without space")
	}
	return nil
}

// rawKey returns the key if s is 32 bytes in base64, and otherwise nil.
func rawKey(s string) []byte {
	if raw, err := base64.StdEncoding.DecodeString(s); err == nil && len(raw) == 32 {
		return raw
	}
	return nil
}

// Fingerprint identifies a key without revealing it: the first bytes of its
// SHA-256.
func Fingerprint(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:4])
}

// ring wraps memberlist's keyring. memberlist reads its slices without a lock,
// so it must be changed only in ways that do not disturb a reader.
type ring struct {
	mu   sync.Mutex
	keys *memberlist.Keyring // nil: no encryption
}

func newRing(keys [][]byte) (*ring, error) {
	if len(keys) == 0 {
		return &ring{}, nil
	}
	k, err := memberlist.NewKeyring(keys, keys[0])
	if err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	return &ring{keys: k}, nil
}

func (r *ring) encrypts() bool { return r.keys != nil }

// SetKeys replaces the keys while Run is running. The first key encrypts, all
// decrypt. To change the key of a cluster without a gap, do three steps, each
// on all members: add the new key, move it to the front, remove the old one.
// Encryption cannot be turned on or off this way.
func (c *Cluster) SetKeys(keys [][]byte) error {
	if len(keys) == 0 || !c.ring.encrypts() {
		return errors.New("gossip: encryption is turned on or off by a restart only")
	}
	for i, key := range keys {
		if len(key) == 0 || memberlist.ValidateKey(key) != nil {
			return fmt.Errorf("gossip: key number %d has %d bytes, must have 16, 24 or 32", i+1, len(key))
		}
	}
	c.ring.mu.Lock()
	defer c.ring.mu.Unlock()
	return c.ring.set(keys)
}

// ReplaceKey replaces the key old by key, but continues to accept old. That is needed when the key changes for the
// whole cluster, because the members notice the change one after the other.
func (c *Cluster) ReplaceKey(old, key []byte) error {
	if !c.ring.encrypts() {
		return nil
	}
	c.ring.mu.Lock()
	defer c.ring.mu.Unlock()
	keys := slices.Clone(c.ring.keys.GetKeys())
	at := slices.IndexFunc(keys, func(k []byte) bool { return bytes.Equal(k, old) })
	if at < 0 {
		return nil
	}
	keys[at] = key
	return c.ring.set(append(keys, old))
}

// set makes keys the content of the keyring. It first moves the wanted keys to the front. The other keys are then
// at the end, where memberlist can remove them without shifting keys that a reader may be using. The caller holds
// r.mu.
func (r *ring) set(keys [][]byte) error {
	for _, key := range keys {
		if err := r.keys.AddKey(key); err != nil {
			return fmt.Errorf("gossip key: %w", err)
		}
	}
	if !startsWith(r.keys.GetKeys(), keys) {
		for _, key := range slices.Backward(keys) {
			if err := r.keys.UseKey(key); err != nil {
				return fmt.Errorf("gossip key: %w", err)
			}
		}
	}
	for all := r.keys.GetKeys(); len(all) > distinct(keys); all = r.keys.GetKeys() {
		if err := r.keys.RemoveKey(all[len(all)-1]); err != nil {
			return fmt.Errorf("gossip key: %w", err)
		}
	}
	return nil
}

func startsWith(all, keys [][]byte) bool {
	return len(all) >= len(keys) && slices.EqualFunc(all[:len(keys)], keys, bytes.Equal)
}

func distinct(keys [][]byte) int {
	seen := map[string]bool{}
	for _, key := range keys {
		seen[string(key)] = true
	}
	return len(seen)
}
