package hosts

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

// makeUsersOfLastRelease is how the program of release 1.9 fills the files of a package.
const makeUsersOfLastRelease = `
	admin=$(password) node=$(password) application=$(password) reader=$(password)
	for users in users.acl sentinel.acl; do
		sed -e '/^user kelpie-cluster /d' -e '/^user kelpie /s/$/ +acl|dryrun/' -e "s/>ANOTHER-PASSWORD/>$admin/" -e "s/>PASSWORD/>$node/" \
			-e "s/off >APPLICATION-PASSWORD/on >$application/" -e "s/>SENTINEL-PASSWORD/>$reader/" "$SHARE/$users" >"$ETC/$users"
	done`

// makeUsers returns the part of the function make_passwords that fills these files. The rest writes into /etc.
func makeUsers() string {
	_, body, _ := strings.Cut(scripts.Text(), "\nmake_passwords() {")
	part, _, _ := strings.Cut(body, `rm -f "$ETC/fill.sed"`)
	return part
}

// shippedUsers returns a folder with users.acl and sentinel.acl, as sed with these arguments changes them.
func shippedUsers(t *testing.T, sed ...string) string {
	if runtime.GOOS != "linux" {
		t.Skip("the scripts are for Linux hosts")
	}
	dir := t.TempDir()
	for _, file := range []string{"deploy/users.acl", "internal/machine/sentinel.acl"} {
		cmd := exec.CommandContext(t.Context(), "sed", append(sed, file)...)
		cmd.Dir = manual.Top(t)
		testkit.Check(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), testkit.Must(cmd.Output()), 0o600))
	}
	return dir
}

func TestTheInstallerTurnsEachUserOnWithANewPassword(t *testing.T) {
	t.Parallel()
	packaged := shippedUsers(t, "-f", "deploy/package/acl-template.sed")
	lastPackage := shippedUsers(t, "-E", `s/^user (admin|kelpie|reader) off /user \1 on /`)
	const want = "default off,admin on >ADMIN,kelpie on >NODE,enqueue on >APPLICATION,default off,admin on >ADMIN,reader on >READER,"
	for name, tt := range map[string]struct{ share, script string }{
		"this package":                    {packaged, ""},
		"the files of the repository":     {shippedUsers(t, ""), ""},
		"the package of the last release": {lastPackage, ""},
		"the program of the last release": {packaged, makeUsersOfLastRelease},
	} {
		sh := exec.CommandContext(t.Context(), "sh", "-euc", ". scripts/install.sh\n"+cmp.Or(tt.script, makeUsers())+`
			cat "$ETC"/users.acl "$ETC"/sentinel.acl | sed "s/$admin/ADMIN/; s/$node/NODE/; s/$application/APPLICATION/; s/$reader/READER/"`)
		sh.Env = append(os.Environ(), "SHARE="+tt.share, "ETC="+t.TempDir(), "YAML=/dev/null")
		out, err := sh.CombinedOutput()
		got := regexp.MustCompile(`user (\S+ \S+( >\S+)?).*\n`).ReplaceAllString(string(out), "$1,")
		if err != nil || got != want {
			t.Errorf("%s: %v, and the users are\n%s, want\n%s", name, err, got, want)
		}
	}
}

func TestNoPublishedPasswordWorks(t *testing.T) {
	t.Parallel()
	program, _ := redisserver.Find(t.Context())
	if program == "" {
		t.Skip("no redis-server is on the PATH")
	}
	shipped, templates := shippedUsers(t, ""), shippedUsers(t, "-f", "deploy/package/acl-template.sed")
	group := testkit.Must(process.Open(process.Options{Name: "kelpie-users"}))
	defer func() { testkit.Check(t, group.Close()) }()
	file := filepath.Join(t.TempDir(), "loaded.acl")
	testkit.Check(t, os.WriteFile(file, nil, 0o600))
	server := testkit.Must(redisserver.Start(t.Context(), group, redisserver.Options{Program: program, Args: []string{"--aclfile", file}}))
	defer server.Close()
	rdb := redisserver.NewClient(server.Addr(), "")
	defer rdb.Close()
	conn := rdb.Conn() // it stays logged in, because each file gets a line for its user
	defer conn.Close()
	load := func(dir, name string) (text string, err error) {
		text = string(testkit.Must(os.ReadFile(filepath.Join(dir, name))))
		_, others, _ := strings.Cut(text, "\n")
		testkit.Check(t, os.WriteFile(file, []byte("user default on nopass ~* &* +@all\n"+sentinelRights.ReplaceAllString(others, "")), 0o600))
		return text, conn.Do(t.Context(), "acl", "load").Err()
	}
	for _, name := range []string{"users.acl", "sentinel.acl"} {
		if _, err := load(templates, name); err == nil {
			t.Errorf("Redis loads the package's template %s", name)
		}
		text, err := load(shipped, name)
		testkit.Check(t, err)
		if !strings.HasPrefix(text, "user default off") {
			t.Errorf("%s leaves the default user on", name)
		}
		for _, m := range regexp.MustCompile(`user (\S+) .*>(\S+)`).FindAllStringSubmatch(text, -1) {
			if err := conn.AuthACL(t.Context(), m[1], m[2]).Err(); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
				t.Fatalf("%s: the login of %s gives %v", name, m[1], err)
			}
		}
	}
}

// sentinelRights matches the rights that only a Sentinel knows.
var sentinelRights = regexp.MustCompile(` \+sentinel\S+`)
