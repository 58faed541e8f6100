package differential

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// inDebian13 makes a Debian 13 in the folder $1 from the mirror $2, and runs the comparisons there. apt-get
// installs cron, because debootstrap cannot resolve the dependencies of that package. The mount makes the folder a
// mount point, which newHost needs as its root.
const inDebian13 = `debootstrap --variant=minbase trixie "$1" "$2"
mount --bind "$1" "$1"
mount -t proc proc "$1/proc"
exec chroot "$1" sh -ec '
	export DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp
	apt-get update -qq
	apt-get install -yq --no-install-recommends systemd-standalone-sysusers cron
	cd /srv/differential
	./test -test.v -test.run ^TestDebiansCron'`

// Debian 13 differs from Debian 12 in its rules for PAM, and in the defaults of the modules.
func TestTheComparisonsHoldOnDebian13(t *testing.T) {
	testkit.Slow(t)
	if _, err := exec.LookPath("debootstrap"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and debootstrap")
	}
	root := t.TempDir()
	testkit.Check(t, os.Chmod(root, 0o755))
	testkit.Check(t, os.CopyFS(filepath.Join(root, "srv/testdata"), os.DirFS("../testdata")))
	testkit.Check(t, os.Mkdir(filepath.Join(root, "srv/differential"), 0o755))
	self := testkit.Must(os.ReadFile(testkit.Must(os.Executable())))
	testkit.Check(t, os.WriteFile(filepath.Join(root, "srv/differential/test"), self, 0o755))

	// The namespaces take all mounts and processes along when they end.
	mirror := cmp.Or(os.Getenv("DEBIAN_MIRROR"), "http://deb.debian.org/debian")
	out, err := exec.CommandContext(t.Context(), "unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", inDebian13, "sh", root, mirror).CombinedOutput()
	const comparisons = 2
	if err != nil || strings.Count(string(out), "\n--- PASS") != comparisons || strings.Contains(string(out), "--- SKIP") {
		t.Fatalf("%v:\n%s", err, out)
	}
}
