package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	_ "embed"
	"encoding/json"
	"errors"
	"maps"
	"strings"
)

// For npm, the server is split into several packages, so that a user downloads only the binary for their own
// machine. Each platform has a package with its binary. The package @kelpiehq/server, which users install, lists
// them all as optional dependencies, and npm installs just the one that fits.

const npmName = "@kelpiehq/server"

var (
	//go:embed npm/index.js
	npmIndex []byte
	//go:embed npm/index.d.ts
	npmTypes []byte
	//go:embed npm/kelpie.bin
	npmScript []byte
)

func (p platform) npmName() string { return npmName + "-" + p.os + "-" + p.cpu }

// npmBinary returns the package with the binary for one platform.
func (s server) npmBinary(p platform, binary, notices []byte) (file, error) {
	return s.npmPackage(p.npmName(), map[string]any{
		"os":              []string{p.os},
		"cpu":             []string{p.cpu},
		"preferUnplugged": true, // Yarn must unpack the package, because a binary cannot run from an archive
	}, file{"kelpie", 0o755, binary}, file{"NOTICES", 0o644, notices})
}

// npmCommand returns the package that users install. It depends only on the platforms that are built in this run,
// because "npm ci" refuses a lock file that lacks an optional dependency.
func (s server) npmCommand() (file, error) {
	binaries := map[string]string{}
	for _, p := range s.platforms {
		binaries[p.npmName()] = s.version
	}
	return s.npmPackage(npmName, map[string]any{
		"type":                 "commonjs",
		"main":                 "index.js",
		"types":                "index.d.ts",
		"bin":                  map[string]string{"kelpie": "kelpie.bin"},
		"preferUnplugged":      true,
		"optionalDependencies": binaries,
	}, file{"index.js", 0o644, npmIndex}, file{"index.d.ts", 0o644, npmTypes}, file{"kelpie.bin", 0o755, npmScript})
}

// npmPackage builds a package from its own fields of package.json and its files. It adds the fields and files that
// all packages share, and names the result as "npm pack" would.
func (s server) npmPackage(name string, fields map[string]any, files ...file) (file, error) {
	maps.Copy(fields, map[string]any{
		"name": name, "version": s.version, "description": summary, "license": "MIT",
		"repository": map[string]string{"type": "git", "url": "git+" + homepage + ".git"},
	})
	manifest, err := json.MarshalIndent(fields, "", "  ")
	if err != nil {
		return file{}, err
	}
	data, err := s.tarball(append([]file{
		{"package.json", 0o644, append(manifest, '\n')}, {"README.md", 0o644, []byte(readme)}, {"LICENSE", 0o644, s.license},
	}, files...))
	return file{strings.NewReplacer("@", "", "/", "-").Replace(name) + "-" + s.version + ".tgz", 0o644, data}, err
}

func (s server) tarball(files []file) ([]byte, error) {
	var b bytes.Buffer
	compressed := gzip.NewWriter(&b)
	archive := tar.NewWriter(compressed)
	for _, f := range files {
		header := &tar.Header{Name: "package/" + f.name, Mode: int64(f.mode), Size: int64(len(f.data)), ModTime: s.time}
		if err := archive.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := archive.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), compressed.Close())
	return b.Bytes(), err
}
