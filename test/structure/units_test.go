package structure

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// units are those of the daemon.
var units = []string{"kelpie.service", "kelpie@.service"}

// directives are the lines of a unit that systemd reads.
func directives(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines
}

// Ubuntu's automatic updates must restart no unit that runs jobs or holds them.
func TestNeedrestartSparesTheUnitsWithJobs(t *testing.T) {
	rule := regexp.MustCompile(`\{qr\((.*)\)\} = 0;`).FindStringSubmatch(document(t, "deploy/package/needrestart.conf"))
	spared := regexp.MustCompile(rule[1])
	for unit, want := range map[string]bool{
		"kelpie": true, "kelpie@mail": true, "kelpie-redis": true, "kelpie-sentinel": true, "kelpie-cron": true,
		"kelpie-python-worker": true, "kelpie-node-worker": true, "kelpie-keeper": false, "ssh": false,
	} {
		if got := spared.MatchString(unit + ".service"); got != want {
			t.Errorf("needrestart spares %s: %v, want %v", unit, got, want)
		}
	}
}

// A node among several on a host differs from a single one in its names only.
func TestBothUnitsSayTheSame(t *testing.T) {
	t.Parallel()
	one, several := document(t, "deploy/systemd/kelpie.service"), document(t, "deploy/systemd/kelpie@.service")
	want := strings.NewReplacer(
		"Description=Kelpie job scheduler", "Description=Kelpie job scheduler, node %i",
		"/etc/kelpie/kelpie.yaml", "/etc/kelpie/%i.yaml --instance %i",
		"StateDirectory=kelpie", "StateDirectory=kelpie/%i",
	).Replace(one)
	a, b := directives(want), directives(several)
	for _, line := range a {
		if !slices.Contains(b, line) {
			t.Errorf("kelpie@.service lacks %q", line)
		}
	}
	if len(a) != len(b) {
		t.Errorf("kelpie.service has %d directives, kelpie@.service %d", len(a), len(b))
	}
}

// By default systemd stops a unit when the kernel kills any of its processes for memory.
func TestUnitsOutliveAJobThatRunsOutOfMemory(t *testing.T) {
	t.Parallel()
	for _, unit := range units {
		if !slices.Contains(directives(document(t, "deploy/systemd/"+unit)), "OOMPolicy=continue") {
			t.Errorf("%s lacks OOMPolicy=continue", unit)
		}
	}
}

// analyze runs systemd-analyze. Where there is none the test is skipped.
func analyze(t *testing.T, env string, args ...string) {
	t.Helper()
	program, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("there is no systemd-analyze here")
	}
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), env)
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "Unknown") {
		t.Errorf("systemd-analyze %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// The units are well-formed, also with all that relaxed.conf offers, and leave an
// exposure of at most 1.5.
// Case C196.
func TestUnitsAreSound(t *testing.T) {
	t.Parallel()
	offers := "[Service]\n" // in prose a space follows the #
	for line := range strings.Lines(document(t, "deploy/systemd/relaxed.conf")) {
		if offer, ok := strings.CutPrefix(line, "#"); ok && !strings.HasPrefix(offer, " ") {
			offers += offer
		}
	}
	for _, unit := range units {
		t.Run(unit, func(t *testing.T) {
			t.Parallel()
			analyze(t, "", "security", "--offline=true", "--threshold=15", filepath.Join("..", "..", "deploy", "systemd", unit))
			dir := t.TempDir()
			text := strings.ReplaceAll(document(t, "deploy/systemd/"+unit), "/usr/bin/kelpie ", "/bin/sh ") // that one is not installed
			write(t, filepath.Join(dir, unit), text)
			analyze(t, "SYSTEMD_UNIT_PATH="+dir+":", "verify", "--man=no", filepath.Join(dir, unit))
			write(t, filepath.Join(dir, unit+".d", "relaxed.conf"), offers)
			analyze(t, "SYSTEMD_UNIT_PATH="+dir+":", "verify", "--man=no", filepath.Join(dir, unit))
		})
	}
}

// The units that users copy for their own programs are well-formed, and use what these report.
func TestTheUnitsOfProgramsAreSound(t *testing.T) {
	t.Parallel()
	for _, unit := range []string{"examples/shop/shop.service", "examples/django/deploy/shop-worker.service", "examples/nestjs/shop-worker.service", "deploy/systemd/kelpie-python-worker.service", "deploy/systemd/kelpie-node-worker.service"} {
		text, file := document(t, unit), filepath.Join(t.TempDir(), filepath.Base(unit))
		for _, want := range []string{"Type=notify", "WatchdogSec=180", "KillMode=mixed", "OOMPolicy=continue", "Restart=always", "StartLimitIntervalSec=0"} {
			if !slices.Contains(directives(text), want) {
				t.Errorf("%s lacks %s", unit, want)
			}
		}
		write(t, file, strings.Replace(text, "ExecStart=", "ExecStart=/bin/sh ", 1)) // its program is not installed
		analyze(t, "SYSTEMD_UNIT_PATH="+filepath.Dir(file)+":", "verify", "--man=no", file)
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
