package doctor

import (
	"crypto/x509"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

func TestTheDatesOfACertificate(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, tt := range []struct {
		from, until int // days from now
		want        status
	}{{-60, 30, statusOK}, {-80, 10, statusWarning}, {-3, 3, statusOK}, {-90, -1, statusError}, {1, 90, statusError}} {
		c := &x509.Certificate{NotBefore: now.AddDate(0, 0, tt.from), NotAfter: now.AddDate(0, 0, tt.until)}
		if got := judgeDates("cert.pem", c, now); got.Status != tt.want {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}

func TestOnlyItsGroupMayReadATokenFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	group := int(info.Sys().(*syscall.Stat_t).Gid)
	for gid, want := range map[int]bool{group: true, group + 1: false} {
		if got := mayRead(info, &user.User{Uid: strconv.Itoa(os.Getuid() + 1), Gid: strconv.Itoa(gid)}); got != want {
			t.Errorf("group %d of a file of group %d: %v", gid, group, got)
		}
	}
}
