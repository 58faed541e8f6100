// Command wrap puts the binaries of kelpie into Python wheels and npm packages, so that users of the Python and
// TypeScript clients can install the server with pip or npm. "make packages" runs it. It prints the names of the
// files that it writes. The same input always gives the same bytes.
//
//	wrap -binaries FOLDER -version 1.2.3 -time 1700000000 linux-amd64 darwin-arm64
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	summary  = "The server of Kelpie, a distributed job scheduler on Redis"
	homepage = "https://github.com/kelpiehq/kelpie"
	readme   = "This package installs the command `kelpie`. `kelpie dev` starts a node for development, and needs no Redis.\n\n" +
		"[Run a first job](" + homepage + "/blob/main/docs/install.md).\n"
)

// platform holds the names that Go, npm and pip use for one kind of machine.
type platform struct {
	os, arch  string // Go's names; npm uses the same os
	cpu       string // npm's name for arch
	wheelTags []string
}

func (p platform) name() string { return p.os + "-" + p.arch }

// The binary for Linux is static, so one wheel serves glibc and musl. Go 1.27 needs macOS 13.
var platforms = []platform{
	{"darwin", "amd64", "x64", []string{"macosx_13_0_x86_64"}},
	{"darwin", "arm64", "arm64", []string{"macosx_13_0_arm64"}},
	{"linux", "amd64", "x64", []string{"manylinux2014_x86_64", "manylinux_2_17_x86_64", "musllinux_1_1_x86_64"}},
	{"linux", "arm64", "arm64", []string{"manylinux2014_aarch64", "manylinux_2_17_aarch64", "musllinux_1_1_aarch64"}},
}

// server is what goes into the packages.
type server struct {
	platforms []platform
	version   string
	time      time.Time // the modification time of all files in the packages
	binaries  fs.FS
	license   []byte
}

// file is a finished package, or a file inside a package.
type file struct {
	name string
	mode fs.FileMode
	data []byte
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "wrap:", err)
		os.Exit(1)
	}
}

func run() error {
	binaries := flag.String("binaries", "", "`FOLDER` with the files OS-ARCH/kelpie and OS-ARCH/NOTICES")
	license := flag.String("license", "LICENSE", "`FILE` with the license")
	version := flag.String("version", "", "such as 1.2.3, 1.2.3-rc1 or 1.2.3+build5")
	seconds := flag.Int64("time", 0, "Unix time of the files in the packages")
	to := flag.String("to", "dist", "`FOLDER` for the packages")
	flag.Parse()

	s := server{version: *version, time: time.Unix(*seconds, 0).UTC(), binaries: os.DirFS(*binaries)}
	var err error
	if s.platforms, err = findPlatforms(flag.Args()); err != nil {
		return err
	}
	if s.license, err = os.ReadFile(*license); err != nil {
		return fmt.Errorf("-license: %w", err)
	}
	packages, err := s.packages()
	if err != nil {
		return err
	}
	for _, f := range packages {
		if err := os.WriteFile(filepath.Join(*to, f.name), f.data, f.mode); err != nil {
			return err
		}
		fmt.Println(f.name)
	}
	return nil
}

func findPlatforms(names []string) (found []platform, err error) {
	if len(names) == 0 {
		return nil, errors.New("name the platforms, such as linux-amd64")
	}
	for _, name := range names {
		i := slices.IndexFunc(platforms, func(p platform) bool { return p.name() == name })
		if i < 0 {
			return nil, fmt.Errorf("platform %q: must be linux or darwin, a hyphen, and amd64 or arm64", name)
		}
		found = append(found, platforms[i])
	}
	return found, nil
}

// packages returns a wheel and an npm package for each platform, and the npm package with the command.
func (s server) packages() (all []file, err error) {
	for _, p := range s.platforms {
		binary, err := fs.ReadFile(s.binaries, p.name()+"/kelpie")
		notices, noticesErr := fs.ReadFile(s.binaries, p.name()+"/NOTICES")
		if err := cmp.Or(err, noticesErr); err != nil {
			return nil, fmt.Errorf("-binaries: %w", err)
		}
		for _, wrap := range []func(platform, []byte, []byte) (file, error){s.wheel, s.npmBinary} {
			f, err := wrap(p, binary, notices)
			if err != nil {
				return nil, err
			}
			all = append(all, f)
		}
	}
	command, err := s.npmCommand()
	return append(all, command), err
}
