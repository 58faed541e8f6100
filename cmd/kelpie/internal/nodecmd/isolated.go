package nodecmd

import (
	"os/exec"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
)

// Isolated is a configuration file without the settings that tie a node to its real cluster.
type Isolated struct {
	Text     []byte // the file, also without its programs
	Prefix   string
	Table    string              // of the outbox
	Programs map[string][]string // the program of a kind with its arguments
	Ignored  []string            // keys
}

// tiesToCluster reports whether a setting names a server, an address or a file of the real
// cluster.
func tiesToCluster(key string) bool {
	return slices.Contains([]string{"redis", "outbox", "outbox_replicas", "notify", "notify_alive", "join", "name", "state_dir"}, key) ||
		strings.HasPrefix(key, "http") || strings.HasPrefix(key, "gossip") && key != "gossip_preset"
}

// Isolate reads and checks a configuration file for the nodes of a test. It does not read the
// secrets of ignored settings.
func Isolate(path string) (i Isolated, err error) {
	file, _, err := config.Find(path)
	if file == nil {
		return i, err
	}
	i.Ignored = file.Remove(tiesToCluster)
	cmd, f := nodeCommand()
	file.Apply(cmd.Flags(), New().Flags())
	file.Schedules(jobs.ScheduleFlags) // both record their faults in the file
	file.Limits()
	if err := file.Err(); err != nil {
		return i, err
	}
	i.Prefix, i.Table, i.Programs = f.Prefix, cmd.Flags().Lookup("outbox-table").Value.String(), map[string][]string{}
	for _, p := range f.command.all {
		if _, err := exec.LookPath(p.line[0]); err != nil {
			return i, cli.Errorf(cli.ExitConfig, "", "%s: command of kind %s: %w", path, p.kind, err)
		}
		i.Programs[p.kind] = p.line
	}
	file.Remove(func(key string) bool { return key == "command" })
	i.Text, err = file.Text()
	return i, err
}
