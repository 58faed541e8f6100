package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/plaintext"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// Special values of a gossip key.
const (
	keyRedis = "redis" // the random key that the nodes of a prefix share in Redis
	keyOff   = "off"   // no encryption
)

const (
	maxKeys      = 10
	maxKeyFile   = 64 << 10
	keyFileEvery = 2 * time.Second
)

// CheckGossipKey says what is wrong with one of Config.GossipKeys. Its errors never contain
// the key.
func CheckGossipKey(key string) error {
	if key == keyRedis || key == keyOff {
		return nil
	}
	if err := cluster.CheckKey(key); err != nil {
		return fmt.Errorf("%w; or %s, or %s", err, keyRedis, keyOff)
	}
	return nil
}

// checkKeys validates each key and their combination.
func checkKeys(words []string) error {
	seen := map[string]bool{}
	for i, word := range words {
		if err := CheckGossipKey(word); err != nil {
			return fmt.Errorf("gossip key number %d: %w", i+1, err)
		}
		if seen[word] {
			return fmt.Errorf("gossip key number %d: is there twice", i+1)
		}
		seen[word] = true
	}
	switch {
	case seen[keyOff] && len(words) > 1:
		return errors.New("gossip key off: must stand alone")
	case len(words) > maxKeys:
		return fmt.Errorf("gossip keys: must be at most %d", maxKeys)
	}
	return nil
}

// gossipKeys returns the keys at the start. The first one encrypts. Without keys gossip is not
// encrypted.
func (n *Node) gossipKeys(ctx context.Context) ([][]byte, error) {
	words, text, err := n.cfg.keyWords()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	n.keyText = text
	return n.useKeys(words, func() ([]byte, error) { return n.sharedKey(ctx) })
}

// keyWords returns the configured words, and the text of the key file if there is one.
func (c Config) keyWords() (words []string, text []byte, err error) {
	if c.GossipKeyFile == "" {
		return c.GossipKeys, nil, nil
	}
	if text, err = readKeyFile(c.GossipKeyFile); err == nil {
		words, err = keyWords(text)
	}
	return words, text, err
}

// useKeys turns words into keys, and remembers the shared one so that restore can write it again.
func (n *Node) useKeys(words []string, inRedis func() ([]byte, error)) ([][]byte, error) {
	keys, shared, err := keysOf(words, inRedis)
	if err != nil {
		return nil, err
	}
	if slices.Contains(words, keyOff) {
		n.log.Warn().Msg("gossip is not encrypted (gossip key off): a process that reaches its port is a full member and reads all messages")
	}
	n.key.Store(&shared)
	return keys, nil
}

// keysOf turns words into keys. It calls inRedis for the shared one.
func keysOf(words []string, inRedis func() ([]byte, error)) (keys [][]byte, shared []byte, err error) {
	if len(words) == 0 {
		words = []string{keyRedis}
	}
	for _, word := range words {
		var key []byte
		switch word {
		case keyOff:
		case keyRedis:
			key, err = inRedis()
			shared = key
		default:
			key, err = cluster.ParseKey(word)
		}
		if err != nil {
			return nil, nil, err
		}
		if key != nil {
			keys = append(keys, key)
		}
	}
	return keys, shared, nil
}

// sharedKey waits for the key in Redis that all nodes of a prefix share.
func (n *Node) sharedKey(ctx context.Context) ([]byte, error) {
	offered := cluster.NewKey()
	if old := n.key.Load(); old != nil && *old != nil {
		offered = *old // Redis may have lost it
	}
	for try := 0; ; try++ {
		call, cancel := context.WithTimeout(ctx, conns.CallTimeout)
		key, err := n.redis.Control.Store().GossipKey(call, offered)
		cancel()
		if err == nil {
			n.redis.Answered("read the gossip key")
			return key, nil
		}
		if conns.IsPermanent(err) {
			return nil, err
		}
		n.redis.Failed("read the gossip key", err)
		if !waits.Sleep(ctx, waits.Backoff(try)) {
			return nil, waits.ErrStopped
		}
	}
}

// sharedKeyNow gives up if Redis does not answer.
func (n *Node) sharedKeyNow() ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), conns.CallTimeout)
	defer cancel()
	return n.sharedKey(ctx)
}

// CheckGossipKeyFile says what is wrong with a file for Config.GossipKeyFile. Its errors never
// contain a key.
func CheckGossipKeyFile(path string) error {
	_, _, err := Config{GossipKeyFile: path}.keyWords()
	return err
}

func readKeyFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("gossip key file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxKeyFile+1))
	if err != nil {
		return nil, fmt.Errorf("gossip key file: %w", err)
	}
	if len(text) > maxKeyFile {
		return nil, fmt.Errorf("gossip key file %s: must be at most %d bytes", path, maxKeyFile)
	}
	return text, nil
}

// keyWords reads a key file: one key a line, without empty lines and those that begin with #.
func keyWords(text []byte) (words []string, err error) {
	if text, err = plaintext.Decode(text); err != nil {
		return nil, fmt.Errorf("gossip key file: %w", err)
	}
	isEnd := func(r rune) bool { return r == '\n' || r == '\r' } // some editors end lines with \r only
	for line := range strings.FieldsFuncSeq(string(text), isEnd) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			words = append(words, line)
		}
	}
	if len(words) == 0 {
		return nil, errors.New("gossip key file: holds no key")
	}
	return words, checkKeys(words)
}

// watchKeys reads the key file every 2 s and applies changes until ctx ends. A bad file
// changes nothing and is logged once.
func (n *Node) watchKeys(ctx context.Context) {
	var told string
	for waits.Sleep(ctx, keyFileEvery) {
		err := n.reloadKeyFile(ctx)
		switch {
		case err == nil:
			told = ""
		case ctx.Err() == nil && err.Error() != told:
			told = err.Error()
			n.log.Warn().Err(err).Msg("the gossip keys stay as they were")
		}
	}
}

func (n *Node) reloadKeyFile(ctx context.Context) error {
	text, err := readKeyFile(n.cfg.GossipKeyFile)
	if err != nil || bytes.Equal(text, n.keyText) {
		return err
	}
	words, err := keyWords(text)
	if err != nil {
		return err
	}
	if slices.Contains(words, keyOff) {
		return errors.New("gossip key file: encryption is turned off by a restart only")
	}
	if err := n.changeKeys(words, func() ([]byte, error) { return n.sharedKey(ctx) }); err != nil {
		return err
	}
	n.keyText = text
	return nil
}

// changeKeys gives a running gossip other keys.
func (n *Node) changeKeys(words []string, inRedis func() ([]byte, error)) error {
	keys, err := n.useKeys(words, inRedis)
	if err == nil {
		err = n.gossip.SetKeys(keys)
	}
	if err != nil {
		return err
	}
	n.logKeys(keys, "gossip keys changed")
	return nil
}

// logKeys logs fingerprints, so that an operator sees when all nodes have the same keys.
func (n *Node) logKeys(keys [][]byte, what string) {
	if len(keys) == 0 {
		return
	}
	var accepted []string
	for _, key := range keys[1:] {
		accepted = append(accepted, cluster.Fingerprint(key))
	}
	n.log.Info().Str("encrypts_with", cluster.Fingerprint(keys[0])).Strs("accepts_too", accepted).Msg(what)
}

// LookAtGossipKeys returns the keys that a node with this configuration has now. The first one
// encrypts. There is none if gossip is not encrypted, or if no node has made the key in Redis
// yet. It changes nothing.
func (c Config) LookAtGossipKeys(ctx context.Context, space *queue.Client) ([][]byte, error) {
	words, _, err := c.keyWords()
	if err != nil {
		return nil, err
	}
	keys, _, err := keysOf(words, func() ([]byte, error) { return space.Store().GossipKey(ctx, nil) })
	return keys, err
}
