package nodecmd

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/text/encoding/unicode"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/basics/systemd"
	"github.com/kelpiehq/kelpie/node"
)

// Each field of a node's configuration that can be wrong has a flag, and so a place in the file.
func TestEveryFaultOfANodeHasItsFlag(t *testing.T) {
	t.Parallel()
	flags := New().Flags()
	for name, c := range map[string]node.Config{
		"all fields": {
			Prefix: "{", Name: "ä", Queues: []node.Queue{{Weight: 1001}}, Workers: -5, KindMax: map[string]int{"a": -1}, Gossip: "x", Advertise: "/",
			GossipKeys: []string{"x"}, GossipKeyFile: "x", Join: []string{"a b"}, HTTP: "y", Preset: "z", Heartbeat: time.Hour, DrainTimeout: -1,
		},
		"times that do not fit": {Redis: "http://x", Silence: time.Millisecond, Lease: time.Microsecond},
	} {
		t.Run(name, func(t *testing.T) {
			all := conflictsOf(c.Check())
			if len(all) < 3 {
				t.Fatalf("%d faults only", len(all))
			}
			for _, m := range all {
				for _, flag := range m.Flags {
					if flags.Lookup(flag) == nil {
						t.Errorf("%v: there is no flag --%s", m.Err, flag)
					}
				}
				if len(m.Flags) == 0 {
					t.Errorf("%v: no flag", m.Err)
				}
			}
		})
	}
}

// The node logs these warnings itself when it starts.
func TestWarningsOfANodesConfigurationAreNotLoggedTwice(t *testing.T) {
	t.Parallel()
	cmd, f := nodeCommand()
	if err := cmd.ParseFlags([]string{"--config", "off", "--gossip-advertise", "224.0.0.1"}); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	p, err := f.Build(cmd.Flags(), zerolog.New(&log))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if len(p.Warnings) != 1 || log.Len() > 0 {
		t.Errorf("%d warnings, want 1; logged %q, want nothing", len(p.Warnings), &log)
	}
}

// asSaved are texts as editors, Windows and PowerShell save them.
func asSaved(t *testing.T, text string) map[string]string {
	t.Helper()
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{
		"as it is": text, "with a byte-order mark": "\ufeff" + text, "in UTF-16": utf16,
		"on Windows": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), "without a last newline": strings.TrimSuffix(text, "\n"),
	}
}

func save(t *testing.T, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "saved")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFilesOfSettingsAreReadAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	for name, text := range asSaved(t, "# Müller\nname: eu-1\nworkers: 20\n") {
		c, _, err := config.Find(save(t, text))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		cmd, f := nodeCommand()
		c.Apply(cmd.Flags(), New().Flags())
		if c.Err() != nil || f.Config.Name != "eu-1" || f.Config.Workers != 20 {
			t.Errorf("a configuration %s: %v, name %q", name, c.Err(), f.Config.Name)
		}
	}
	for name, text := range asSaved(t, "redis://:geheim@h:6379 \n") {
		var address connect.URL
		if err := address.Set("file:" + save(t, text)); err != nil || address != "redis://:geheim@h:6379" {
			t.Errorf("an address %s: %v", name, err)
		}
	}
	for name, text := range asSaved(t, "a-passphrase-of-ours\n") {
		if key, err := config.ParseSecret(parseGossipKey)("file:" + save(t, text)); err != nil || key != "a-passphrase-of-ours" {
			t.Errorf("a key %s: %q, %v", name, key, err)
		}
	}
}

func TestCharactersThatNobodySeesAreNamed(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"workers: 3\nname: M\xfcller\n":         ":2:1: byte 8 (0xFC) is not UTF-8; save the file as UTF-8",
		"workers: 3\ncommand:\n\ta: touch x\n":  ":3:1: this line starts with a tab: indent with spaces",
		"prefix: x\nworkers:\u00a03\nname: x\n": ":2:1: this line has a no-break space: replace it by a space",
	} {
		path := save(t, text)
		c, _, err := config.Find(path)
		if err != nil {
			t.Fatal(err)
		}
		if c.Err() == nil || c.Err().Error() != path+want {
			t.Errorf("%v, want %s", c.Err(), path+want)
		}
	}
}

// C191: the time-outs of the systemd units must fit those of the node.
func TestTimesOfTheSystemdUnitsFitTheNode(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"kelpie.service", "kelpie@.service"} {
		text, err := os.ReadFile("../../../../deploy/systemd/" + name)
		if err != nil {
			t.Fatal(err)
		}
		unit := map[string]string{}
		for line := range strings.Lines(string(text)) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			unit[key] = value
		}
		seconds := func(key string) time.Duration {
			n, err := strconv.Atoi(unit[key])
			if err != nil {
				t.Errorf("%s: %s=%s: %v", name, key, unit[key], err)
			}
			return time.Duration(n) * time.Second
		}
		if got, least := seconds("TimeoutStopSec"), (node.Config{}).StopTimeout(); got <= least {
			t.Errorf("%s: TimeoutStopSec is %v: a stop may take %v", name, got, least)
		}
		if got := seconds("TimeoutStartSec"); got < 2*systemd.StartPatience {
			t.Errorf("%s: TimeoutStartSec is %v: a node without Redis is ready after %v", name, got, systemd.StartPatience)
		}
		if got := seconds("WatchdogSec"); got < 10*systemd.CheckRunning {
			t.Errorf("%s: WatchdogSec is %v: the watchdog is fed every %v", name, got, systemd.CheckRunning)
		}
		if unit["StartLimitIntervalSec"] != "0" || unit["Restart"] != "always" {
			t.Errorf("%s: systemd would give up on a node that crashes", name)
		}
		if got, want := unit["RestartPreventExitStatus"], fmt.Sprint(cli.ExitRefused, " ", cli.ExitConfig); got != want {
			t.Errorf("%s: RestartPreventExitStatus is %q, want %q: no restart mends these", name, got, want)
		}
	}
}
