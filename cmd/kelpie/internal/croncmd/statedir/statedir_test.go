package statedir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestOnlyOneAgentGetsAFolder(t *testing.T) {
	t.Parallel()
	d := Dir{Path: filepath.Join(t.TempDir(), "new")}
	unlock := testkit.Must(d.Lock())
	if _, err := d.Lock(); !errors.Is(err, ErrInUse) {
		t.Errorf("the second agent got %v", err)
	}
	unlock()
	testkit.Must(d.Lock())()
}

func TestARenamedHostKeepsItsNameAndACloneGetsItsOwn(t *testing.T) {
	t.Parallel()
	const id, hardware, container = "/etc/machine-id", "/sys/class/dmi/id/product_uuid", "/run/systemd/container"
	type files = map[string]string
	for name, tt := range map[string]struct {
		before, after files
		isCopied      bool
		present       string
		want          string
		wantsDoubt    bool
	}{
		"a VM is renamed":                     {files{id: "a", hardware: "1"}, nil, false, "ip-7", "db1", false},
		"a host gets its domain":              {files{id: "a"}, nil, false, "db1.example.com", "db1", false},
		"a VM is cloned":                      {files{id: "a", hardware: "1"}, files{hardware: "2"}, false, "db2", "db2", false},
		"a clone gets a new machine id":       {files{id: "a"}, files{id: "b"}, false, "db2", "db2", false},
		"the folder is copied":                {files{id: "a", hardware: "1"}, nil, true, "db2", "db2", false},
		"a host is restored on a new machine": {files{id: "a", hardware: "1"}, files{id: "b", hardware: "2"}, true, "db1", "db1", false},
		"the hardware is unknown":             {files{id: "a"}, nil, false, "ip-7", "db1", true},
		"a container shares its hardware":     {files{id: "a", hardware: "1", container: "lxc"}, nil, false, "db2", "db1", true},
	} {
		d := Dir{Path: t.TempDir(), Root: t.TempDir()}
		write := func(all files) {
			for path, text := range all {
				testkit.Check(t, os.MkdirAll(filepath.Dir(d.Root+path), 0o700))
				testkit.Check(t, os.WriteFile(d.Root+path, []byte(text), 0o600))
			}
		}
		write(tt.before)
		testkit.Check(t, d.Decide("db1", "db1"))
		write(tt.after)
		if tt.isCopied {
			original := d.Path
			d.Path = t.TempDir()
			testkit.Check(t, os.CopyFS(d.Path, os.DirFS(original)))
		}
		if got := d.Host(tt.present); got != (Host{tt.want, tt.present, tt.wantsDoubt}) {
			t.Errorf("%s: got %+v", name, got)
		}
		for _, decided := range []string{"db1", tt.present} {
			testkit.Check(t, d.Decide(decided, tt.present))
			if got := d.Host(tt.present); got != (Host{Name: decided, Present: tt.present}) {
				t.Errorf("%s: after the decision for %s got %+v", name, decided, got)
			}
		}
	}
}
