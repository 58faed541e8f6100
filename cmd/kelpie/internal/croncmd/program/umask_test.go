package program

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Package differential compares the rules of Debian with its real cron. The id of this test gives each user
// the primary group deploy.
func TestTheUmaskIsTheOneThatPAMWouldSet(t *testing.T) {
	t.Setenv("PATH", etcWith(t, map[string]string{"id": "#!/bin/sh\necho deploy"}).Etc)
	type files = map[string]string
	const rule = "session optional pam_umask.so"
	own := fmt.Sprintf("%03o", ownUmask())
	for name, tt := range map[string]struct {
		files files
		want  string // for root, deploy and www
	}{
		"without the module":   {files{"pam.d/cron": "#" + rule + "\nauth optional pam_umask.so\n@include cron"}, own + " " + own + " " + own},
		"Debian 12":            {files{"pam.d/cron": rule, "debian_version": "12.11"}, "027 027 027"},
		"Debian 13":            {files{"pam.d/cron": "@include common", "pam.d/common": rule, "debian_version": "13.1"}, "027 007 027"},
		"after cron's removal": {files{"pam.d/common-session-noninteractive": rule, "debian_version": "forky/sid"}, "027 007 027"},
		"with options":         {files{"pam.d/cron": rule + " nousergroups umask=0077", "debian_version": "13.1"}, "077 077 077"},
		"Ubuntu":               {files{"pam.d/cron": rule, "os-release": "ID=ubuntu"}, "027 007 027"},
		"Ubuntu, with a value": {files{"pam.d/cron": rule + " umask=026", "os-release": "ID=ubuntu"}, "026 026 026"},
		"RHEL":                 {files{"pam.d/crond": "session include system-auth", "pam.d/system-auth": "-session [default=ignore ok=1] /lib/pam_umask.so"}, own + " 027 027"},
	} {
		all := files{"login.defs": "# UMASK 000\nUMASK\t\t027\nUSERGROUPS_ENAB yes"}
		maps.Copy(all, tt.files)
		pam := etcWith(t, all)
		var got []string
		for id, user := range []string{"root", "deploy", "www"} {
			got = append(got, fmt.Sprintf("%03o", pam.umask(crontab.Line{User: user, NamesUser: true}, User{ID: id})))
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: %v, want %s", name, got, tt.want)
		}
	}
}

func TestOnlyAProgramWithAUserGetsTheUmaskOfPAM(t *testing.T) {
	pam := etcWith(t, map[string]string{"pam.d/cron": "session optional pam_umask.so umask=0037"})
	for _, tt := range []struct {
		path string
		want int
	}{{"/crontabs/" + OwnName(), 0o037}, {"/plain", ownUmask()}} {
		l := testkit.Must(crontab.Parse(tt.path, []byte("@daily umask")))[0]
		if got := outputOf(t, testkit.Must(New(l, time.Now(), pam))); got != fmt.Sprintf("%04o\n<nil>", tt.want) {
			t.Errorf("%s: %q, want %04o", tt.path, got, tt.want)
		}
	}
}
