package program

import (
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func etcWith(t *testing.T, files map[string]string) PAM {
	p := PAM{Etc: t.TempDir()}
	for name, text := range files {
		path := filepath.Join(p.Etc, name)
		testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Check(t, os.WriteFile(path, []byte(text), 0o700))
	}
	return p
}

func TestTheVariablesOfTheHostReadTheSameHoweverTheyAreSaved(t *testing.T) {
	t.Parallel()
	const clean = "# the shop\nAPP_ENV=production\nexport NAME=\"Müller\"\nLANG=C\nPATH=/snap/bin\nHOME=/x\n"
	windows := strings.ReplaceAll(clean, "\n", "\r\n")
	utf16 := func(mark unicode.BOMPolicy) string {
		return testkit.Must(unicode.UTF16(unicode.LittleEndian, mark).NewEncoder().String(windows))
	}
	for _, text := range []string{clean, windows, "\ufeff" + windows, utf16(unicode.UseBOM), strings.TrimSpace(clean), strings.ReplaceAll(clean, "\n", "\r")} {
		got, err := etcWith(t, map[string]string{"environment": text, "default/locale": "LANG=C.UTF-8"}).Variables()
		if fmt.Sprint(got, err) != "[APP_ENV=production NAME=Müller LANG=C.UTF-8] <nil>" {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	if _, err := etcWith(t, map[string]string{"environment": utf16(unicode.IgnoreBOM)}).Variables(); !strings.Contains(fmt.Sprint(err), "save it as UTF-8") {
		t.Error(err)
	}
}

func TestTheCrontabWinsAndOnlyUbuntuTakesThePath(t *testing.T) {
	t.Parallel()
	l := testkit.Must(crontab.Parse("/crontabs/"+OwnName(), []byte("B=own\n@daily echo $A $B $PATH $SHELL")))[0]
	for release, want := range map[string]string{
		"ID=debian": "host own /usr/bin:/bin /bin/sh\n<nil>",
		"ID=ubuntu": "host own /snap/bin /bin/sh\n<nil>",
		"ID=linuxmint\nID_LIKE=\"ubuntu debian\"": "host own /snap/bin /bin/sh\n<nil>",
	} {
		pam := etcWith(t, map[string]string{"environment": "A=host\nB=host\nPATH=\"/snap/bin\"\nSHELL=/bin/false", "os-release": release})
		if got := outputOf(t, testkit.Must(New(l, time.Now(), pam))); got != want {
			t.Errorf("%s: %q", release, got)
		}
	}
}

func TestOnlyTheLimitsOfALinesUserGetAWarning(t *testing.T) {
	t.Parallel()
	for domain, want := range map[string]bool{"deploy": true, "*": true, "1000:": true, "@50:60": true, "other": false, ":999": false, "#deploy": false} {
		pam := etcWith(t, map[string]string{"security/limits.d/a.conf": domain + " - nofile 16000", "security/pam_env.conf": "# nothing"})
		if got := fmt.Sprint(pam.Warnings("deploy", User{ID: 1000, Groups: []uint32{55}})); strings.Contains(got, "nofile 16000") != want || !want && got != "[]" {
			t.Errorf("%s: %s", domain, got)
		}
	}
	pam := etcWith(t, map[string]string{"security/limits.conf": "* hard nproc 500", "security/pam_env.conf": "A DEFAULT=b"})
	if got := pam.Warnings("root", User{}); len(got) != 1 || !strings.Contains(got[0], "pam_env.conf") {
		t.Error(got)
	}
}

// The getent of this test takes no options, like the one of Alpine.
func TestAnExpiredAccountStartsNothing(t *testing.T) {
	today := time.Now().Unix() / (24 * 60 * 60)
	bin := etcWith(t, map[string]string{"id": "#!/bin/sh\necho 7", "getent": `#!/bin/sh
case $1:$2 in
passwd:former) echo former:x:7:7::/:/bin/sh ;;
shadow:former) echo "former:x:0:0:1:7::$EXPIRES:" ;;
*) exit 2 ;;
esac`}).Etc
	t.Setenv("PATH", bin)
	l := testkit.Must(crontab.Parse("/cron.d/a", []byte("@daily former true")))[0]
	for day, want := range map[string]error{"1": ErrExpired, "0": ErrExpired, fmt.Sprint(today): ErrExpired, fmt.Sprint(today + 2): nil, "": nil, "-1": nil} {
		t.Setenv("EXPIRES", day)
		if _, err := New(l, time.Now(), PAM{Etc: bin}); !errors.Is(err, want) {
			t.Errorf("with the expiry %q: %v", day, err)
		}
	}
}

func TestMailKeepsItsTypeAndHasNoLongLine(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("ü=", 400) + "\nend\n"
	for _, tt := range []struct{ settings, output, want string }{
		{"", "short\n", "text/plain; charset=UTF-8 8bit"},
		{"", long, "text/plain; charset=UTF-8 quoted-printable"},
		{"CONTENT_TYPE=text/html\n", long, "text/html quoted-printable"},
		{"CONTENT_TRANSFER_ENCODING=base64\n", long, "text/plain; charset=UTF-8 base64"},
	} {
		contentType, encoding, body := programOf("/a", tt.settings+"@daily x").encode(tt.output)
		if encoding == "quoted-printable" && !strings.Contains(body, "ü") {
			body = string(testkit.Must(io.ReadAll(quotedprintable.NewReader(strings.NewReader(body)))))
		}
		if contentType+" "+encoding != tt.want || body != tt.output {
			t.Errorf("%q: %s %s %.40q", tt.settings, contentType, encoding, body)
		}
	}
}

func TestALineGetsTheUserAndTheLocaleOfItsHostsCron(t *testing.T) {
	t.Setenv("LANG", "of-agent")
	t.Setenv("LC_TIME", "")
	l := testkit.Must(crontab.Parse("/crontabs/"+OwnName(), []byte("USER=own\nLC_TIME=own\n@daily echo $USER,$LANG,$LC_TIME")))[0]
	const locale = "LANG=\"de_DE.UTF-8\"\nLC_TIME=host"
	for _, tt := range []struct {
		files map[string]string
		want  string
	}{
		{map[string]string{"os-release": `ID="rocky"` + "\n" + `ID_LIKE="rhel centos fedora"`, "locale.conf": locale}, OwnName() + ",de_DE.UTF-8,own"},
		{map[string]string{"pam.d/crond": ""}, OwnName() + ",of-agent,own"},
		{map[string]string{"os-release": "ID=alpine"}, OwnName() + ",,own"},
		{map[string]string{"os-release": "ID=debian", "locale.conf": locale}, "own,,own"},
	} {
		if got := outputOf(t, testkit.Must(New(l, time.Now(), etcWith(t, tt.files)))); got != tt.want+"\n<nil>" {
			t.Errorf("%v: %q, want %q", tt.files, got, tt.want)
		}
	}
}
