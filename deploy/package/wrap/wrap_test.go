package main

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/csv"
	"io/fs"
	"path"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// sample has a script in place of each binary. It prints its platform, and runs its arguments.
func sample(wanted ...platform) server {
	binaries := fstest.MapFS{}
	for _, p := range platforms {
		binaries[p.name()+"/NOTICES"] = &fstest.MapFile{}
		binaries[p.name()+"/kelpie"] = &fstest.MapFile{Data: []byte("#!/bin/sh\necho " + p.name() + "\neval \"$*\"\n")}
	}
	return server{wanted, "1.2.3-dev+git20261217.090137.1a2b3c4", time.Unix(1_700_000_000, 0).UTC(), binaries, []byte("MIT")}
}

func TestPythonVersion(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]string{
		"1.10.0":                               "1.10.0",
		"1.2.3-rc1":                            "1.2.3rc1",
		"1.2.3-alpha.2":                        "1.2.3a2",
		"1.2.3-Beta3+x-y":                      "1.2.3b3+x.y",
		"1.2.3-dev+git20261217.090137.0a2b3c4": "1.2.3.dev0+git20261217.90137.0a2b3c4",
		"1.2.3+git20261217.000000.modified":    "1.2.3+git20261217.0.modified",
		"1.2.3-nightly.4":                      "1.2.3.dev0+nightly.4",
	} {
		if got, err := pythonVersion(version); got != want || err != nil {
			t.Errorf("%s: got %s, %v, want %s", version, got, err, want)
		}
	}
}

func TestWrongInputIsNamed(t *testing.T) {
	t.Parallel()
	refused := func(want string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	_, err := findPlatforms([]string{"linux-amd64", "windows-amd64"})
	refused(`platform "windows-amd64"`, err)
	_, err = findPlatforms(nil)
	refused("name the platforms", err)
	s := sample(platforms...)
	s.version = "v1"
	_, err = s.packages()
	refused(`-version "v1"`, err)
	s.binaries = fstest.MapFS{}
	_, err = s.packages()
	refused("-binaries: open darwin-amd64/kelpie", err)
}

func TestTwoBuildsAreTheSame(t *testing.T) {
	t.Parallel()
	first, second := testkit.Must(sample(platforms...).packages()), testkit.Must(sample(platforms...).packages())
	if len(first) != 9 || !reflect.DeepEqual(first, second) {
		t.Errorf("%d and %d packages, want the same 9", len(first), len(second))
	}
}

// pip does not check the record, but registries and other installers do.
func TestTheRecordHasEachFileOfTheWheel(t *testing.T) {
	t.Parallel()
	wheel := testkit.Must(sample().wheel(platforms[0], []byte("binary"), []byte("notices")))
	archive := testkit.Must(zip.NewReader(bytes.NewReader(wheel.data), int64(len(wheel.data))))
	var got, want [][]string
	for _, f := range archive.File {
		data := testkit.Must(fs.ReadFile(archive, f.Name))
		if f.Flags&(1<<3) != 0 {
			t.Errorf("%s has a data descriptor, which the package index refuses", f.Name)
		}
		sum := sha256.Sum256(data)
		row := []string{f.Name, "sha256=" + base64.RawURLEncoding.EncodeToString(sum[:]), strconv.Itoa(len(data))}
		if path.Base(f.Name) == "RECORD" {
			got, row = testkit.Must(csv.NewReader(bytes.NewReader(data)).ReadAll()), []string{f.Name, "", ""}
		}
		want = append(want, row)
	}
	if len(got) == 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("the record is\n%v\nwant\n%v", got, want)
	}
}
