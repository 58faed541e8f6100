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

// The token file and the TLS certificate can change while a node runs, for example when a certificate is renewed.
// The node picks up such a change without a restart or a signal: when it needs a file, it compares the file's size
// and modification time with the values that it has noted for its copy. If a new certificate is invalid or only half written, the node
// warns once and keeps using the old certificate.

const (
	maxFile = 1 << 20
	// rereadAfter is how long a change that keeps the file's size and modification time can go unnoticed.
	rereadAfter = time.Second
	// fileTimeStep is longer than one tick of the clock that sets modification times. A file that was read so soon
	// after a change could change again and keep the same time, so it is read again.
	fileTimeStep = 20 * time.Millisecond
)

// watchedFile is a cached copy of a text file. It is not safe for concurrent use.
type watchedFile struct {
	path   string
	text   []byte
	info   fs.FileInfo // nil after an error
	readAt time.Time
}

// refresh reads the file again if it may have changed, and reports whether its text has changed. An error counts as
// a change. For an unchanged file, a call costs one stat.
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

// warner reports an error once, and again only if its text changes or it has ended in between. It is not safe for
// concurrent use.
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

// TLS returns the TLS configuration of a server whose certificate and key are in two PEM files. Each handshake uses
// the current content of those files. While they are invalid or do not match, as during a renewal, the server uses
// the last valid pair and calls warn, which may be nil.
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
