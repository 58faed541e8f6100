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

// A secret, such as the address of Redis with its password, should not have to stand in a settings file or on a
// command line, where others may read it. So a secret setting also accepts a reference to a file or to a systemd
// credential, and the secret is read from there when the setting is parsed.

// credstore is where root keeps the credentials that systemd passes to its units.
const credstore = "/etc/credstore"

const maxSecret = 64 << 10 // bytes

// IsReference reports whether s says where a secret is stored, instead of being the secret:
//
//	file:PATH   in a file
//	cred:NAME   in a credential of the systemd unit of this process, else in /etc/credstore
func IsReference(s string) bool {
	return strings.HasPrefix(s, "file:") || strings.HasPrefix(s, "cred:")
}

// PathOf returns the file that a reference stands for, as root finds it outside of a systemd unit.
func PathOf(reference string) string {
	if name, isCredential := strings.CutPrefix(reference, "cred:"); isCredential {
		return filepath.Join(credstore, name)
	}
	return strings.TrimPrefix(reference, "file:")
}

// resolveSecret reads the secret that a reference points to, without a byte order mark and a final line break.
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

// explainCredential adds advice if a process in a systemd unit was not allowed to read a credential. An old systemd
// ignores LoadCredential without a path, so the process has tried to read the file in /etc/credstore, which belongs
// to root.
func explainCredential(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; systemd before 251 does not pass it on: use file:PATH with a file that the group kelpie may read", err)
	}
	return err
}

// ParseSecret wraps the parser of a secret, so that it also accepts a reference to the secret. White space around
// the secret is removed. The errors that it adds name the reference, and never the secret.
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
