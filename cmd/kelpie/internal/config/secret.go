package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
)

// credstore is where root keeps the credentials that systemd passes to its units.
const credstore = "/etc/credstore"

const maxSecret = 64 << 10 // bytes

// IsReference reports whether a secret is only the name of its place:
//
//	file:PATH   in a file
//	cred:NAME   in a credential of the systemd unit of this process, else in /etc/credstore
func IsReference(s string) bool {
	return strings.HasPrefix(s, "file:") || strings.HasPrefix(s, "cred:")
}

// PathOf returns the file of a reference, as root finds it outside of a unit.
func PathOf(reference string) string {
	if name, isCredential := strings.CutPrefix(reference, "cred:"); isCredential {
		return filepath.Join(credstore, name)
	}
	return strings.TrimPrefix(reference, "file:")
}

// resolveSecret reads the secret at a reference, without a byte-order mark and the end of
// the line.
func resolveSecret(reference string) (string, error) {
	kind, path, _ := strings.Cut(reference, ":")
	if kind == "cred" {
		if path == "" || path != filepath.Base(path) || path == ".." {
			return "", errors.New("must be cred:NAME, without a folder")
		}
		path = filepath.Join(cmp.Or(os.Getenv("CREDENTIALS_DIRECTORY"), credstore), path)
	}
	text, err := readFile(path, maxSecret)
	if err != nil {
		err = fmt.Errorf("%s: %w", path, cli.FileError(err))
		if kind == "cred" && os.Getenv("INVOCATION_ID") != "" {
			err = explainCredential(err)
		}
		return "", err
	}
	return strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), "\r"), nil
}

// explainCredential adds advice for a unit that has to read a credential of root itself: an
// old systemd ignores LoadCredential without a path.
func explainCredential(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; systemd before 251 does not pass it on: use file:PATH with a file that the group kelpie may read", err)
	}
	return err
}

// ParseSecret returns a parser for a secret or a reference to one, without white space
// around it. Its errors name the reference, never the secret.
func ParseSecret[T any](parse func(string) (T, error)) func(string) (T, error) {
	return func(s string) (v T, err error) {
		s = strings.TrimSpace(s)
		if !IsReference(s) {
			return parse(s)
		}
		text, err := resolveSecret(s)
		if err != nil {
			return v, err
		}
		text = strings.TrimSpace(text)
		if v, err = parse(text); err == nil {
			return v, nil
		}
		if text == "" {
			return v, fmt.Errorf("%s is empty", s)
		}
		return v, fmt.Errorf("in %s: %w", s, err)
	}
}
