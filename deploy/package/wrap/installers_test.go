package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const (
	here       = runtime.GOOS + "-" + runtime.GOARCH
	npmInstall = `npm install --save-optional "$DIST"/kelpiehq-server-*.tgz`
	npmBin     = "node_modules/.bin/kelpie"
)

// withSamples returns a user whose DIST has the packages of a sample.
func withSamples(t *testing.T, wanted ...platform) *user {
	t.Helper()
	u, dist := newUser(t), t.TempDir()
	for _, f := range testkit.Must(sample(wanted...).packages()) {
		testkit.Check(t, os.WriteFile(filepath.Join(dist, f.name), f.data, f.mode))
	}
	u.env = append(u.env, "DIST="+dist)
	u.run("echo {} >package.json")
	return u
}

// fails runs a script that must end with a code and a text.
func (u *user) fails(script string, code int, text string) {
	u.t.Helper()
	cmd := u.command(script)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
		u.t.Errorf("%s: %v, want code %d and %q in\n%s", script, err, code, text, out)
	}
}

func TestPipFindsTheWheelOfEachPlatform(t *testing.T) {
	u := withSamples(t, platforms...)
	u.run("python3 -m venv .venv")
	for tag, want := range map[string]string{
		"manylinux2014_x86_64": "linux-amd64", "musllinux_1_1_x86_64": "linux-amd64",
		"manylinux_2_17_aarch64": "linux-arm64", "musllinux_1_1_aarch64": "linux-arm64",
		"macosx_13_0_x86_64": "darwin-amd64", "macosx_15_0_arm64": "darwin-arm64",
	} {
		u.run(fmt.Sprintf(`.venv/bin/pip install --find-links "$DIST" --only-binary :all: --platform %s --target %[1]s kelpie-server`, tag))
		u.expect(tag+"/bin/kelpie", want)
	}
}

func TestOneLockFileOfNpmServesEachPlatform(t *testing.T) {
	u := withSamples(t, platforms...)
	u.run(npmInstall)
	u.expect(npmBin, here)
	for want, flags := range map[string]string{
		"linux-amd64": "--os linux --cpu x64", "linux-arm64": "--os linux --cpu arm64",
		"darwin-amd64": "--os darwin --cpu x64", "darwin-arm64": "--os darwin --cpu arm64",
	} {
		u.run("npm ci " + flags)
		u.expect(`for folder in node_modules/@kelpiehq/server-*; do "$folder/kelpie"; done`, want)
	}
}

func TestTheCommandOfNpmBecomesTheBinary(t *testing.T) {
	u := withSamples(t, testkit.Must(findPlatforms([]string{here}))...)
	u.run(npmInstall + " && npm ci")
	u.expect(`"$(node -p 'require("@kelpiehq/server").binaryPath()')"`, here)
	u.expect(`"$(node --input-type=module -e 'import { binaryPath } from "@kelpiehq/server"; console.log(binaryPath())')"`, here)
	u.expect(`echo input | `+npmBin+` 'read -r line; echo "$line"'`, here+"\ninput")
	u.expect(`export FIRST=$$; exec `+npmBin+` 'test $$ = $FIRST && echo the same process'`, here+"\nthe same process")
	u.fails(npmBin+" exit 78", 78, here)

	testkit.Check(t, os.RemoveAll(testkit.Must(filepath.Glob(u.folder + "/node_modules/@kelpiehq/server-*"))[0]))
	u.fails(npmBin, 1, "kelpie: @kelpiehq/server needs the package @kelpiehq/server-"+runtime.GOOS)
}

func TestYarnRunsTheBinaryAsItsOwnChild(t *testing.T) {
	yarn := os.Getenv("KELPIE_TEST_YARN")
	if yarn == "" {
		t.Skip("KELPIE_TEST_YARN must be the path of Yarn 4, as in .ci/run first-job")
	}
	own := testkit.Must(findPlatforms([]string{here}))[0]
	u := withSamples(t, own)
	u.folder = filepath.Join(t.TempDir(), "my app")
	testkit.Check(t, os.Mkdir(u.folder, 0o755))
	u.env = append(u.env, "YARN="+yarn, "YARN_ENABLE_NETWORK=0", "YARN_ENABLE_TELEMETRY=0")
	manifest := `{"scripts": {"hello": "kelpie"}, "dependencies": {"` + npmName + `": "file:%s"}, "resolutions": {"` + own.npmName() + `": "file:%s"}}`
	u.run(`printf '` + manifest + `' "$DIST"/kelpiehq-server-[0-9]*.tgz "$DIST"/kelpiehq-server-[a-z]*.tgz >package.json; : >yarn.lock`)
	for _, linker := range []string{"pnp", "node-modules"} {
		u.run(`echo "nodeLinker: ` + linker + `" >.yarnrc.yml; "$YARN" install`)
		u.expect(`"$YARN" hello`, here)
		u.expect(`export FIRST=$$; exec "$YARN" kelpie 'test $PPID = $FIRST && echo no process between'`, here+"\nno process between")
		u.fails(`"$YARN" kelpie exit 78`, 78, here)
	}
}

func TestTheCommandOfNpmNamesAPlatformThatWasNotBuilt(t *testing.T) {
	other := platforms[0]
	if other.name() == here {
		other = platforms[1]
	}
	u := withSamples(t, other)
	u.run(npmInstall)
	u.fails(npmBin, 1, "kelpie: @kelpiehq/server has no binary for "+runtime.GOOS)
}
