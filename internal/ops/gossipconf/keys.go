package gossipconf

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// Gossip is encrypted, so that a process that merely reaches its port cannot join the cluster. By default all nodes
// of a namespace use a random key that the first node stores in Redis. Operators can instead give keys in the
// configuration or in a file, and can change them while the nodes run. The first key encrypts, and all keys are
// accepted, so that keys can be rotated without splitting the cluster.
//
// A "word" in this file is one configured value: the text of a key, "redis" or "off".

// Special values of a gossip key.
const (
	keyRedis = "redis" // the random key that the nodes of a prefix share in Redis
	KeyOff   = "off"   // no encryption
)

const (
	maxKeys    = 10
	maxKeyFile = 64 << 10
)

// CheckKeys validates each key and their combination.
func CheckKeys(words []string) error {
	seen := map[string]bool{}
	for i, word := range words {
		if err := CheckKey(word); err != nil {
			return fmt.Errorf("gossip key number %d: %w", i+1, err)
		}
		if seen[word] {
			return fmt.Errorf("gossip key number %d: is there twice", i+1)
		}
		seen[word] = true
	}
	switch {
	case seen[KeyOff] && len(words) > 1:
		return errors.New("gossip key off: must stand alone")
	case len(words) > maxKeys:
		return fmt.Errorf("gossip keys: must be at most %d", maxKeys)
	}
	return nil
}

// CheckKey validates one configured key. Its errors never contain the key.
func CheckKey(key string) error {
	if key == keyRedis || key == KeyOff {
		return nil
	}
	if err := cluster.CheckKey(key); err != nil {
		return fmt.Errorf("%w; or %s, or %s", err, keyRedis, KeyOff)
	}
	return nil
}

// KeySource holds the configured keys as text, and says where they came from.
type KeySource struct {
	Words []string
	File  string
	Text  []byte // the content of the file
}

// ReadKeys returns the keys in a key file, or the given words if file is "".
func ReadKeys(words []string, file string) (s KeySource, err error) {
	s = KeySource{Words: words, File: file}
	if file == "" {
		return s, nil
	}
	if s.Text, err = ReadKeyFile(file); err == nil {
		s.Words, err = KeyWords(s.Text)
	}
	return s, err
}

// Keys turns the words into keys. It calls inRedis to get the shared key.
func (s KeySource) Keys(inRedis func() ([]byte, error)) ([][]byte, error) {
	keys, _, err := KeysOf(s.Words, inRedis)
	return keys, err
}

// KeysOf turns words into keys. It calls inRedis to get the shared key, which is also the default if there are no
// words.
func KeysOf(words []string, inRedis func() ([]byte, error)) (keys [][]byte, shared []byte, err error) {
	if len(words) == 0 {
		words = []string{keyRedis}
	}
	for _, word := range words {
		var key []byte
		switch word {
		case KeyOff:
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

// ReadKeyFile returns the content of a key file, and refuses a file that is too large to be one.
func ReadKeyFile(path string) ([]byte, error) {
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

// KeyWords parses a key file, which has one key on each line. It skips empty lines and lines that begin with #.
func KeyWords(text []byte) (words []string, err error) {
	text = plaintext.Decode(text)
	isEnd := func(r rune) bool { return r == '\n' || r == '\r' } // some editors end lines with \r only
	for line := range strings.FieldsFuncSeq(string(text), isEnd) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			words = append(words, line)
		}
	}
	if len(words) == 0 {
		return nil, errors.New("gossip key file: holds no key")
	}
	return words, CheckKeys(words)
}
