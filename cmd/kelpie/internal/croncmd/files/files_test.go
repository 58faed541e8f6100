package files

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// inNewFolder runs a script in a folder that only this user can change.
func inNewFolder(t *testing.T, script string) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("sh", "-ec", "umask 022; chmod 755 .; "+script)
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, said)
	}
	return dir
}

func TestAFileThatAnotherUserCouldChangeIsRefused(t *testing.T) {
	t.Parallel()
	const writes, owns = "other users can write", "another user owns"
	for name, tt := range map[string]struct{ script, path, want string }{
		"a file of this user":             {":", "cron.d", ""},
		"its group may write":             {"chmod g+w cron.d/a", "cron.d", writes},
		"all may write":                   {"chmod o+w cron.d/a", "cron.d/a", writes},
		"all may write to its folder":     {"chmod o+w cron.d", "cron.d/a", writes},
		"all may add files to its folder": {"chmod 1777 cron.d", "cron.d", writes},
		"a file in a folder like /tmp":    {"chmod 1777 cron.d", "cron.d/a", ""},
		"all may write to a folder above": {"chmod o+w .", "cron.d", writes},
		"a link to a good file":           {"mv cron.d/a app; ln -s ../app/a cron.d", "cron.d", ""},
		"a link to an open file":          {"mv cron.d/a app; chmod o+w app/a; ln -s ../app/a cron.d", "cron.d", writes},
		"a link into an open folder":      {`mv cron.d/a app; chmod o+w app; ln -s "$PWD/app/a" cron.d`, "cron.d", writes},
		"a way through an open folder":    {"mv cron.d/a .; chmod o+w app; ln -s ../a app; ln -s ../app/a cron.d", "cron.d", writes},
		"a way back from a linked folder": {"mkdir app/b; mv cron.d/a app; ln -s app/b b; chmod o+w app; ln -s ../b/../a cron.d", "cron.d", writes},
		"a folder that is a link":         {"mv cron.d app; chmod o+w app; ln -s app/cron.d .", "cron.d", writes},
		"a link to itself":                {"ln -sf a2 cron.d/a; ln -s a cron.d/a2", "cron.d/a", "too many levels"},
		"a link to nothing":               {"ln -sf gone cron.d/a", "cron.d", "no such file"},
		"a named pipe":                    {"rm cron.d/a; mkfifo cron.d/a", "cron.d", "no regular file"},
		"a missing folder":                {"rm -r cron.d", "cron.d", "no such file"},
		"a plain file that all may write": {"mv cron.d/a app; chmod o+w app/a", "app/a", writes},

		"another owner":                    {"chown 12345 cron.d/a", "cron.d", owns},
		"another owner of the folder":      {"chown 12345 cron.d", "cron.d", owns},
		"another owner of the link":        {"mv cron.d/a app; ln -s ../app/a cron.d; chown -h 12345 cron.d/a", "cron.d", owns},
		"another owner of the link's file": {"mv cron.d/a app; ln -s ../app/a cron.d; chown 12345 app/a", "cron.d", owns},
		"a plain file of another group":    {"mv cron.d/a app; chown :12345 app/a; chmod g+w app/a", "app", writes},
		"a plain file of root's group":     {"mv cron.d/a app; chown :0 app/a; chmod g+w app/a", "app", writes},
		"a user's file in /tmp":            {"chmod 1777 app; mkdir crontabs; mv cron.d/a app; chown 12345 app/a; ln -s ../app/a crontabs", "crontabs", owns},
		"a personal file as Debian has it": {"mv cron.d crontabs; chown 12345:102 crontabs/a; chmod 600 crontabs/a", "crontabs", ""},
	} {
		if strings.Contains(tt.script, "chown") && os.Geteuid() != 0 {
			continue
		}
		dir := inNewFolder(t, "mkdir cron.d app; echo text >cron.d/a; "+tt.script)
		found, _ := Look([]string{filepath.Join(dir, tt.path)})
		if len(found) != 1 || !strings.Contains(found[0].Fault, tt.want) || tt.want == "" && (found[0].Fault != "" || string(found[0].Text) != "text\n") {
			t.Errorf("%s: %+v, want %q", name, found, tt.want)
		}
	}
}

func TestBackupsAndHiddenFilesAreIgnored(t *testing.T) {
	t.Parallel()
	dir := inNewFolder(t, "mkdir cron.d crontabs cron.d/old; for f in a a.b a.dpkg-old a~ .a.swp tmp.X; do touch cron.d/$f crontabs/$f; done")
	found, modified := Look([]string{dir + "/cron.d", dir + "/crontabs"})
	var read []string
	for _, f := range found {
		if f.Ignored == "" {
			read = append(read, strings.TrimPrefix(f.Path, dir))
		}
	}
	if got := strings.Join(read, " "); got != "/cron.d/a /crontabs/a /crontabs/a.b" || len(found) != 13 || modified.IsZero() {
		t.Errorf("read %s of %d files, changed at %v", got, len(found), modified)
	}
}

func TestTheZoneOfAHost(t *testing.T) {
	t.Parallel()
	const berlin = "/usr/share/zoneinfo/Europe/Berlin"
	if _, err := os.Stat(berlin); err != nil {
		testkit.NotApplicable(t, "this machine has no database of zones")
	}
	for script, want := range map[string]string{
		":": "UTC",
		"ln -s " + berlin + " localtime; echo UTC >timezone":        "Europe/Berlin",
		"cp " + berlin + " localtime; echo Europe/Berlin >timezone": "Europe/Berlin",
		"cp " + berlin + " localtime; echo Etc/UTC >timezone":       "",
		"cp " + berlin + " localtime":                               "",
	} {
		if got := zoneIn(inNewFolder(t, script)); got != want {
			t.Errorf("%s: %q, want %q", script, got, want)
		}
	}
}
