package differential

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// recorder writes all that a line gets into a file named after its variable LINE. It leaves out the due
// time, which only Kelpie sets, and the folder of a user who has no home, which is cron's own.
const recorder = `#!/bin/sh
[ "$PWD" = "$HOME" ] || cd /
{ printf '%%s\n' "$#" "$@"; /usr/bin/id; umask; /usr/bin/tr '\0' '\n' </proc/$$/environ | /bin/grep -v ^KELPIE_JOB_DUE_AT= | /usr/bin/sort; pwd; /bin/cat; } >"%[1]s/$LINE.new"
/bin/mv "%[1]s/$LINE.new" "%[1]s/$LINE.txt"
`

// environment has variables that the crontabs set too, variables that cron sets itself, and odd spellings.
const environment = `# a comment
APP_ENV=production
A=host
PATH="/snap/bin:/usr/bin"
HOME=/host
LOGNAME=host
SHELL=/bin/false
USER=host
LATER=environment
export EXPORTED='a b'
  INDENTED=$HOME/x
COMMENT=a # b
HASH="a#b"
QUOTES="a"b'c'
SPACED = a
EMPTY=
GONE=a
GONE
LONG=a\
b
`

var (
	timesOfJob          = regexp.MustCompile(`^(@\w+|[*\d]\S*(\s+\S+){4})`)
	blanksBeforeCommand = regexp.MustCompile(`^(2\n-c\n)[ \t]+`) // cron passes them on, and a shell skips them
	inFoldersOfCron     = strings.NewReplacer("cron.d/", "/etc/cron.d/", "crontabs/", "/var/spool/cron/crontabs/")
	ownUsers            = strings.NewReplacer("postgres", "daemon", "www-data", "nobody", "/opt/ops/no-user", "bin")
)

// numbered lets each job of a text fire each minute, and gives it a variable with its name.
func numbered(name, text, shell string) (all string, count int) {
	for line := range strings.Lines(text + "\n") {
		if timesOfJob.MatchString(line) {
			count++
			all += fmt.Sprintf("SHELL=%s\nMAILTO=\"\"\nLINE=%s-%d\n", shell, name, count)
			line = timesOfJob.ReplaceAllString(line, "* * * * *")
		}
		all += line
	}
	return all, count
}

func generated(r *rand.Rand, users []string) (text string) {
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	words := func(all ...string) (text string) {
		for range r.IntN(9) {
			text += pick(all...)
		}
		return text
	}
	for range 20 {
		value := pick("a", "$HOME", "#", "ü") + words("b", " ", "\t", "=", "#", "%", `\`, "$A")
		quote := pick("", "", `"`, "'")
		text += pick("", " ", "\t") + pick("A", "B_2", "PATH", "HOME", "LOGNAME", "USER", "TZ") + pick("=", " = ", "= ", "\t=") + quote + value + quote + pick("", " ") + "\n"
		text += "* * * * *" + pick(" ", "\t", "  ") + pick(users...) + pick(" ", "\t ") + "x" + words("y", " ", "\t", "%", `\%`, `\\`, `\n`, `"`, "'", "#", "$A", "ü", "=", "*") + pick("z", "z ", "%") + "\n"
	}
	return text
}

// host is this machine with other files in /etc, and with only a test's crontabs.
type host struct {
	*testing.T
	cron           string // the program
	shell, records string
}

// newHost gives the calling goroutine mounts of its own, so that the test can change /etc and cron's folders.
// The programs that this goroutine starts see the same files. Other goroutines still see the real ones.
func newHost(t *testing.T) host {
	cron, err := exec.LookPath("cron")
	if err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and Debian's cron")
	}
	dir := t.TempDir()
	h := host{T: t, cron: cron, shell: filepath.Join(dir, "shell"), records: filepath.Join(dir, "records")}
	testkit.Check(t, os.Chmod(filepath.Dir(dir), 0o755))
	testkit.Check(t, os.Chmod(dir, 0o755))
	testkit.Check(t, os.Mkdir(h.records, 0o755))
	testkit.Check(t, os.Chmod(h.records, 0o777))
	testkit.Check(t, os.WriteFile(h.shell, fmt.Appendf(nil, recorder, h.records), 0o755))

	runtime.LockOSThread() // and never unlocked, so that the thread ends with the goroutine
	testkit.Check(t, syscall.Unshare(syscall.CLONE_NEWNS))
	testkit.Check(t, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	for _, folder := range []string{"/run", "/var/spool"} {
		testkit.Check(t, syscall.Mount("none", folder, "tmpfs", 0, "mode=755"))
	}
	for _, folder := range []string{"/run/changes", "/run/work", "/var/spool/cron/crontabs"} {
		testkit.Check(t, os.MkdirAll(folder, 0o755))
	}
	testkit.Check(t, syscall.Mount("none", "/etc", "overlay", 0, "lowerdir=/etc,upperdir=/run/changes,workdir=/run/work"))
	testkit.Check(t, os.RemoveAll("/etc/cron.d"))
	testkit.Check(t, os.Mkdir("/etc/cron.d", 0o755))
	h.write("/etc/crontab", "")
	// .ci/run only unpacks the package. Without its rules for PAM, cron would not read /etc/environment.
	if rules, err := os.ReadFile(filepath.Join(filepath.Dir(cron), "../unpacked/cron/etc/pam.d/cron")); err == nil {
		h.write("/etc/pam.d/cron", string(rules))
	}
	return h
}

func (h host) write(path, text string) { testkit.Check(h, os.WriteFile(path, []byte(text), 0o644)) }

func TestMain(m *testing.M) {
	syscall.Umask(0o022) // as systemd starts both cron and the agent
	m.Run()
}

func TestDebiansCronAndKelpieStartTheSamePrograms(t *testing.T) {
	testkit.Slow(t)
	h := newHost(t)
	h.write("/etc/environment", environment)
	h.write("/etc/default/locale", "LANG=\"C.UTF-8\"\nLATER=locale\n")
	h.compare(h.writeCrontabs())
}

// compare lets cron run the count entries in the files at paths, and then runs each entry with Kelpie.
func (h host) compare(paths []string, count int) {
	t, records := h.T, h.records
	daemon := exec.Command(h.cron, "-f")
	daemon.Env, daemon.Stderr = []string{}, os.Stderr
	daemon.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // in case the wait ends the test
	testkit.Check(t, daemon.Start())
	testkit.Within(t, 100*time.Second, "cron has run all lines", func() bool { return len(testkit.Must(filepath.Glob(records+"/*.txt"))) == count })
	testkit.Check(t, daemon.Process.Kill())
	_ = daemon.Wait() // it was killed

	for _, path := range paths {
		for _, l := range testkit.Must(crontab.Parse(path, testkit.Must(os.ReadFile(path)))) {
			name, _ := l.Getenv("LINE")
			record := filepath.Join(records, name+".txt")
			ofCron := strings.ReplaceAll(string(testkit.Must(os.ReadFile(record))), "\r", "") // only cron passes it on
			ofCron = blanksBeforeCommand.ReplaceAllString(ofCron, "$1")
			testkit.Check(t, os.Remove(record))
			testkit.Must(testkit.Must(program.New(l, time.Now(), program.PAM{Etc: "/etc"})).Run(t.Context(), io.Discard, time.Second))
			if own := string(testkit.Must(os.ReadFile(record))); own != ofCron {
				t.Errorf("%s:%d %q\ncron:   %q\nKelpie: %q", path, l.Number, l.Text, ofCron, own)
			}
			count--
		}
	}
	if count != 0 {
		t.Errorf("Kelpie has found %d lines less", count)
	}
}

func (h host) writeCrontabs() (paths []string, count int) {
	texts := map[string]string{}
	for _, name := range []string{"cron.d/shop", "cron.d/fleet", "cron.d/traps", "cron.d/windows", "crontabs/deploy"} {
		texts[strings.Replace(name, "deploy", "root", 1)] = ownUsers.Replace(string(testkit.Must(os.ReadFile("../testdata/" + name))))
	}
	r := rand.New(rand.NewPCG(1, 8))
	for n := range 9 {
		texts[fmt.Sprint("cron.d/generated", n)] = generated(r, []string{"root", "nobody", "daemon"})
	}
	texts["crontabs/daemon"] = generated(r, []string{""})
	for name, text := range texts {
		path := inFoldersOfCron.Replace(name)
		text, n := numbered(filepath.Base(name), text, h.shell)
		testkit.Check(h, os.WriteFile(path, []byte(text), 0o600))
		paths, count = append(paths, path), count+n
	}
	testkit.Check(h, os.Chown("/var/spool/cron/crontabs/daemon", testkit.Must(program.LookUp("daemon")).ID, 0))
	slices.Sort(paths)
	return paths, count
}
