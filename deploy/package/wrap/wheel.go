package main

import (
	"archive/zip"
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"strings"
)

// "pip install kelpie-server" gives a Python user the command kelpie. The package is a wheel for each platform,
// which contains the binary and no Python code. A wheel is a zip archive with a few files of metadata, so it is
// written directly here, without Python's build tools.

const wheelMetadata = `Metadata-Version: 2.4
Name: kelpie-server
Version: %s
Summary: %s
Project-URL: Source, %s
License-Expression: MIT
License-File: LICENSE
License-File: NOTICES
Description-Content-Type: text/markdown

%s`

// wheel returns the wheel for one platform. It declares the binary as a script, which installers put in the same
// folder as the program python.
func (s server) wheel(p platform, binary, notices []byte) (file, error) {
	version, err := pythonVersion(s.version)
	if err != nil {
		return file{}, err
	}
	name := "kelpie_server-" + version
	info := name + ".dist-info/"
	format := []byte("Wheel-Version: 1.0\nGenerator: kelpie\nRoot-Is-Purelib: false\n")
	for _, tag := range p.wheelTags {
		format = fmt.Appendf(format, "Tag: py3-none-%s\n", tag)
	}
	files := []file{
		{name + ".data/scripts/kelpie", 0o755, binary},
		{info + "licenses/LICENSE", 0o644, s.license},
		{info + "licenses/NOTICES", 0o644, notices},
		{info + "METADATA", 0o644, fmt.Appendf(nil, wheelMetadata, version, summary, homepage, readme)},
		{info + "WHEEL", 0o644, format},
	}
	data, err := s.zip(append(files, record(info+"RECORD", files)))
	return file{name + "-py3-none-" + strings.Join(p.wheelTags, ".") + ".whl", 0o644, data}, err
}

// record returns the wheel's file RECORD, which lists all files with their hashes and sizes. It lists itself
// without a hash.
func record(name string, files []file) file {
	var text []byte
	for _, f := range files {
		sum := sha256.Sum256(f.data)
		text = fmt.Appendf(text, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.data))
	}
	return file{name, 0o644, append(text, name+",,\n"...)}
}

// zip returns an archive of the files. It compresses each file before it writes the file's header, so that the
// header contains the sizes. Package zip would otherwise write them after the data, and Python's package index
// refuses such a wheel.
func (s server) zip(files []file) ([]byte, error) {
	var b bytes.Buffer
	archive := zip.NewWriter(&b)
	for _, f := range files {
		data, err := deflate(f.data)
		if err != nil {
			return nil, err
		}
		header := &zip.FileHeader{
			Name: f.name, Method: zip.Deflate, CreatorVersion: zipVersion, ReaderVersion: zipVersion,
			CRC32: crc32.ChecksumIEEE(f.data), CompressedSize64: uint64(len(data)), UncompressedSize64: uint64(len(f.data)),
		}
		header.SetMode(f.mode)
		//lint:ignore SA1019 CreateRaw ignores the field Modified
		header.SetModTime(s.time)
		w, err := archive.CreateRaw(header)
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(data); err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return b.Bytes(), err
}

const zipVersion = 20 // version 2.0 of the format, the first with deflate

func deflate(data []byte) ([]byte, error) {
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.DefaultCompression) // the level is valid
	_, err := w.Write(data)
	err = errors.Join(err, w.Close())
	return b.Bytes(), err
}

var (
	semanticVersion = regexp.MustCompile(`^(\d+\.\d+\.\d+)(?:-([0-9a-z.-]+))?(?:\+([0-9a-z.-]+))?$`)
	preRelease      = regexp.MustCompile(`^(?:(a)lpha|(b)eta|(rc))[.-]?(\d+)$`)
	leadingZeros    = regexp.MustCompile(`\b0+(\d+)\b`)
)

// pythonVersion converts a semantic version to the normal form of PEP 440, such as 1.2.3-rc1 to 1.2.3rc1. A
// pre-release whose name Python does not know becomes a development release, so that it still sorts before the
// release.
func pythonVersion(version string) (string, error) {
	m := semanticVersion.FindStringSubmatch(strings.ToLower(version))
	if m == nil {
		return "", fmt.Errorf("-version %q: must be like 1.2.3, 1.2.3-rc1 or 1.2.3+build5", version)
	}
	version, pre, local := m[1], m[2], m[3]
	switch {
	case preRelease.MatchString(pre):
		version += preRelease.ReplaceAllString(pre, "$1$2$3$4")
	case pre == "dev":
		version += ".dev0"
	case pre != "":
		version, local = version+".dev0", pre+"."+local
	}
	if parts := strings.FieldsFunc(local, func(r rune) bool { return r == '.' || r == '-' }); len(parts) > 0 {
		version += "+" + strings.Join(parts, ".")
	}
	return leadingZeros.ReplaceAllString(version, "$1"), nil
}
