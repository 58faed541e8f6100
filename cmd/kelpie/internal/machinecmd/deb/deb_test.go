package deb

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func member(t *testing.T, name, file, text string) string {
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	files := tar.NewWriter(zipped)
	testkit.Check(t, files.WriteHeader(&tar.Header{Name: file, Size: int64(len(text))}))
	testkit.Must(io.WriteString(files, text))
	testkit.Check(t, files.Close())
	testkit.Check(t, zipped.Close())
	return fmt.Sprintf("%-48s%-10d`\n%s%s", name, packed.Len(), &packed, "\n"[:packed.Len()%2])
}

func TestOnlyAWholePackageOfKelpieIsRead(t *testing.T) {
	t.Parallel()
	control := func(name string) string {
		return "!<arch>\n" + member(t, "control.tar.gz", "./control", "Package: "+name+"\nVersion: 1.7.0~dev\nArchitecture: arm64\n")
	}
	whole := control("kelpie") + member(t, "data.tar.gz", "./usr/bin/kelpie", "program")
	dir := t.TempDir()
	for name, tt := range map[string]struct{ content, want string }{
		"whole":   {whole, "1.7.0~dev arm64 <nil>"},
		"cut":     {whole[:len(whole)-9], "is damaged or incomplete"},
		"no-data": {control("kelpie"), "is damaged or incomplete"},
		"changed": {whole[:len(whole)-30] + "xxxx" + whole[len(whole)-26:], "is damaged or incomplete"},
		"other":   {control("redis") + member(t, "data.tar.gz", "a", ""), "is no package of Kelpie"},
		"page":    {"<html>Not found</html>", "is no Debian package"},
		"empty":   {"", "is no Debian package"},
	} {
		path := filepath.Join(dir, "kelpie_"+name+".deb")
		testkit.Check(t, os.WriteFile(path, []byte(tt.content), 0o600))
		p, err := Read(path)
		if got := fmt.Sprint(p.Version, " ", p.Arch, " ", err); !strings.Contains(got, tt.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
	if found := Find(dir, filepath.Join(dir, "missing")); len(found) != 1 {
		t.Errorf("found %+v", found)
	}
}

func TestTheFilesOfAPackageTellWhetherItsReleaseIsSupported(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]bool{"systemd/system/kelpie-cron.service": false, "tmpfiles.d/kelpie-cron.conf": true} {
		path := filepath.Join(t.TempDir(), "kelpie.deb")
		control := "Package: kelpie\nVersion: 9.0.0\n0123  usr/lib/" + file + "\n" // Read joins control and md5sums
		content := "!<arch>\n" + member(t, "control.tar.gz", "./control", control) + member(t, "data.tar.gz", "a", "")
		testkit.Check(t, os.WriteFile(path, []byte(content), 0o600))
		if got := testkit.Must(Read(path)).IsSupported; got != want {
			t.Errorf("with %s it is supported: %v, want %v", file, got, want)
		}
	}
}
