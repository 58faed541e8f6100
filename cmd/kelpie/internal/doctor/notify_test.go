package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestJudgeNotify(t *testing.T) {
	with, without := nodestore.NodeInfo{Name: "a", Pulled: map[string][]string{notifier.Queue: {"k"}}}, nodestore.NodeInfo{Name: "b"}
	for name, tt := range map[string]struct {
		nodes  []nodestore.NodeInfo
		wanted bool
		want   status
	}{
		"unused":                 {[]nodestore.NodeInfo{without}, false, ""},
		"just started":           {[]nodestore.NodeInfo{without}, true, statusWarning},
		"only a guest runs":      {[]nodestore.NodeInfo{{Name: "vm1-shop", Since: time.Now().Add(-time.Hour), Heartbeat: time.Now()}}, true, statusError},
		"before the first start": {nil, true, ""},
		"one of several nodes":   {[]nodestore.NodeInfo{with, without}, false, statusWarning},
		"all nodes":              {[]nodestore.NodeInfo{with, with}, true, statusOK},
	} {
		if got := append(judgeNotify(tt.nodes, tt.wanted), finding{})[0]; got.Status != tt.want {
			t.Errorf("%s: %+v, want %q", name, got, tt.want)
		}
	}
}

func TestAKindCannotReportAnOutage(t *testing.T) {
	t.Parallel()
	if got := judgeOutageAlert("mail.admin", false); len(got) != 1 || got[0].Status != statusWarning {
		t.Errorf("a kind: %+v", got)
	}
	if got := judgeOutageAlert("mail.admin", true); len(got) != 1 || got[0].Status != statusOK {
		t.Errorf("a kind and a monitor: %+v", got)
	}
	if got := judgeOutageAlert("https://chat.example/a", false); got != nil {
		t.Errorf("a URL: %+v", got)
	}
}

func TestTheKeeperNeedsThePresentURL(t *testing.T) {
	t.Parallel()
	const url = "https://chat.example/SECRET"
	d := &doctor{root: t.TempDir(), unit: "kelpie"}
	check := func(target notifier.Target, want string) {
		t.Helper()
		got := append(d.checkKeeperURL(target), finding{})[0].Found
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "SECRET") {
			t.Errorf("found %q, want %q", got, want)
		}
	}
	check(url, "") // this is none of three machines
	path := d.root + machine.NotifyFile
	testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	testkit.Check(t, os.WriteFile(filepath.Join(filepath.Dir(path), "admin.password"), nil, 0o600))
	check(url, "lacks the URL")
	testkit.Check(t, machine.Notify{URL: url}.Write(path))
	check(url, "")
	check(url+"2", "former URL")
	check("", "former URL")
}
