package access

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

const (
	maxFile = 1 << 20
	// rereadAfter limits how long a change can hide that keeps a file's size and time.
	rereadAfter = time.Second
	// fileTimeStep is longer than a step of the clock that gives files their time.
	fileTimeStep = 20 * time.Millisecond
)

// watchedFile holds the text of a file. Its owner locks it.
type watchedFile struct {
	path   string
	text   []byte
	info   fs.FileInfo // nil after an error
	readAt time.Time
}

// refresh reads the file if it may have changed. An error counts as a change. A call for an
// unchanged file costs one stat.
func (f *watchedFile) refresh() (changed bool, err error) {
	now := time.Now()
	info, err := os.Stat(f.path)
	if err == nil && f.isCurrent(info, now) {
		return false, nil
	}
	var text []byte
	if err == nil {
		text, err = readText(f.path, info)
	}
	if err != nil {
		if e, ok := errors.AsType[*fs.PathError](err); ok {
			err = e.Err // the caller names the path
		}
		f.info = nil
		return true, err
	}
	changed = f.info == nil || !bytes.Equal(text, f.text)
	f.text, f.info, f.readAt = text, info, now
	return changed, nil
}

func (f *watchedFile) isCurrent(info fs.FileInfo, now time.Time) bool {
	return f.info != nil && os.SameFile(info, f.info) && info.Size() == f.info.Size() && info.ModTime().Equal(f.info.ModTime()) &&
		now.Sub(f.readAt) < rereadAfter && f.readAt.Sub(info.ModTime()).Abs() > fileTimeStep
}

func readText(path string, info fs.FileInfo) ([]byte, error) {
	switch {
	case !info.Mode().IsRegular(): // a pipe would block, and cannot be read again
		return nil, errors.New("must be a regular file")
	case info.Size() > maxFile:
		return nil, errors.New("must be at most 1 MiB")
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return plaintext.Decode(text), nil
}

// warner reports a fault once, until it changes or ends. Its owner locks it.
type warner struct {
	warn func(string)
	last string
}

func (w *warner) report(err error) {
	if err == nil {
		w.last = ""
	} else if text := err.Error(); text != w.last && w.warn != nil {
		w.last = text
		w.warn(text)
	}
}

// TLS returns the configuration of a server with the certificate and the key in two PEM files.
// Each handshake uses their present content. While they are wrong or do not match, as during a
// renewal, it uses the last valid pair and calls warn, which may be nil.
func TLS(cert, key string, warn func(string)) (*tls.Config, error) {
	p := &keyPair{cert: watchedFile{path: cert}, key: watchedFile{path: key}, warner: warner{warn: warn}}
	if err := p.refresh(); err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: p.get}, nil
}

type keyPair struct {
	mu        sync.Mutex
	cert, key watchedFile
	valid     *tls.Certificate
	warner    warner
}

func (p *keyPair) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.refresh(); err != nil {
		p.warner.report(fmt.Errorf("%w; the node keeps the certificate that it read before", err))
	}
	return p.valid, nil
}

func (p *keyPair) refresh() error {
	newCert, err := p.cert.refresh()
	if err != nil {
		return fmt.Errorf("certificate %s: %w", p.cert.path, err)
	}
	newKey, err := p.key.refresh()
	switch {
	case err != nil:
		return fmt.Errorf("key %s: %w", p.key.path, err)
	case !newCert && !newKey:
		return nil
	}
	pair, err := tls.X509KeyPair(p.cert.text, p.key.text)
	switch {
	case err != nil && bytes.Contains(p.key.text, []byte("ENCRYPTED")):
		return fmt.Errorf("key %s: must not have a passphrase", p.key.path)
	case err != nil:
		return fmt.Errorf("certificate %s with key %s: %s", p.cert.path, p.key.path, strings.TrimPrefix(err.Error(), "tls: "))
	}
	p.valid = &pair
	p.warner.report(nil)
	return nil
}
