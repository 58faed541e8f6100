// Package report writes the archive of "kelpie machines --report", which an operator sends to get support. The
// archive has a folder for each host, and must contain no secrets and no payloads.
//
// The error of a job, or the output of its program, may quote its payload. So from logs and lists, only the parts
// that Kelpie itself has worded go into the archive.
package report

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"time"
)

// Archive is a report that is being written.
type Archive struct {
	zipped *gzip.Writer
	files  *tar.Writer
}

// New begins a .tar.gz.
func New(w io.Writer) *Archive {
	zipped := gzip.NewWriter(w)
	return &Archive{zipped, tar.NewWriter(zipped)}
}

// Close ends the archive.
func (a *Archive) Close() error { return errors.Join(a.files.Close(), a.zipped.Close()) }

// Add writes a file into the folder of a host, without cleaning it.
func (a *Archive) Add(host, name, text string) error {
	header := &tar.Header{Name: path.Join("kelpie-report", host, name), Mode: 0o644, Size: int64(len(text)), ModTime: time.Now()}
	if err := a.files.WriteHeader(header); err != nil {
		return err
	}
	_, err := io.WriteString(a.files, text)
	return err
}

// AddHost reads the tar archive that the shell function print_report has made on a host, and adds its files after
// cleaning them. The file "secrets" is not added: it lists the host's secrets, so that they can be hidden in the
// other files.
func (a *Archive) AddHost(host string, collected io.Reader) error {
	files := map[string]string{}
	for in := tar.NewReader(collected); ; {
		header, err := in.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		text, err := io.ReadAll(in)
		if err != nil {
			return err
		}
		files[path.Base(header.Name)] = string(text)
	}
	hide := hider(files["secrets"])
	delete(files, "secrets")
	var all error
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text := files[name]
		if clean := cleaners[name]; clean != nil {
			text = clean(text)
		}
		if text != "" {
			all = cmp.Or(all, a.Add(host, name, hide(text)))
		}
	}
	return all
}
