// Package deb reads the version, architecture and checksum of Kelpie's Debian packages.
//
// "kelpie machines apply" uploads a .deb file from the operator's computer to the hosts, and must notice a wrong or
// damaged file before it changes any host. That computer need not have dpkg, so this package parses the format
// itself: an ar archive that contains compressed tar archives.
package deb

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Package describes a .deb file that is complete and contains Kelpie.
type Package struct {
	Path          string
	Version, Arch string
	Sum           string // SHA-256, in hex
	IsSupported   bool   // release 1.9 or later; judged by its files, because a builder can choose any version
	modified      time.Time
}

var errForeign = errors.New("is no Debian package")

// Read checks a whole .deb file, and describes it. Its errors are worded to follow the name of the file, as in "is
// no Debian package".
func Read(name string) (Package, error) {
	f, err := os.Open(name)
	if err != nil {
		return Package{}, errors.Unwrap(err)
	}
	defer f.Close()
	sum := sha256.New()
	control, err := readArchive(bufio.NewReader(io.TeeReader(f, sum)))
	switch {
	case errors.Is(err, errForeign):
		return Package{}, err
	case err != nil:
		return Package{}, fmt.Errorf("is damaged or incomplete (%w)", err)
	case field(control, "Package") != "kelpie":
		return Package{}, errors.New("is no package of Kelpie")
	}
	info, err := f.Stat()
	if err != nil {
		return Package{}, err
	}
	return Package{
		Path: name, Version: field(control, "Version"), Arch: field(control, "Architecture"), Sum: fmt.Sprintf("%x", sum.Sum(nil)),
		IsSupported: strings.Contains(control, "/tmpfiles.d/kelpie-cron.conf\n"), // this file came with release 1.9
		modified:    info.ModTime(),
	}, nil
}

// Find returns the undamaged packages of Kelpie in the folders, with the most recently modified file first.
func Find(folders ...string) (all []Package) {
	for _, folder := range folders {
		entries, _ := os.ReadDir(folder) // a missing folder contains no packages
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), "kelpie") || !strings.HasSuffix(e.Name(), ".deb") {
				continue
			}
			if p, err := Read(filepath.Join(folder, e.Name())); err == nil {
				all = append(all, p)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Package) int { return b.modified.Compare(a.modified) })
	return all
}

func field(control, name string) string {
	_, rest, _ := strings.Cut("\n"+control, "\n"+name+": ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// readArchive reads an ar archive to its end, so that it notices a truncated file. It returns the text of the
// package's files "control" and "md5sums", joined together.
func readArchive(in *bufio.Reader) (control string, err error) {
	const magic, headerSize = "!<arch>\n", 60
	if begin, _ := in.Peek(len(magic)); string(begin) != magic {
		return "", errForeign
	}
	_, _ = in.Discard(len(magic)) // it is in the buffer
	for hasData := false; ; {
		header := make([]byte, headerSize)
		if _, err := io.ReadFull(in, header); err == io.EOF && hasData {
			return control, nil
		} else if err != nil {
			return "", io.ErrUnexpectedEOF
		}
		name := strings.TrimRight(string(header[:16]), " /")
		size, err := strconv.ParseInt(strings.TrimSpace(string(header[48:58])), 10, 64)
		if err != nil {
			return "", errors.New("a header is wrong")
		}
		member := &io.LimitedReader{R: in, N: size}
		if strings.HasSuffix(name, ".tar.gz") {
			text, err := readTar(member)
			if err != nil {
				return "", err
			}
			control += text
		}
		if _, err := io.CopyN(io.Discard, member, member.N); err != nil {
			return "", io.ErrUnexpectedEOF
		}
		_, _ = in.Discard(int(size % 2)) // the last member may lack its padding
		hasData = hasData || strings.HasPrefix(name, "data.tar")
	}
}

// readTar reads a .tar.gz to its end, which verifies the checksum of gzip. It returns the joined text of the files
// "control" and "md5sums", or "" if the archive contains neither.
func readTar(in io.Reader) (control string, err error) {
	unpacked, err := gzip.NewReader(in)
	if err != nil {
		return "", err
	}
	for files := tar.NewReader(unpacked); ; {
		header, err := files.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, unpacked)
			return control, err
		} else if err != nil {
			return "", err
		}
		if name := path.Clean(header.Name); name == "control" || name == "md5sums" {
			text, _ := io.ReadAll(io.LimitReader(files, 1<<20)) // Next returns the error
			control += string(text)
		}
	}
}
