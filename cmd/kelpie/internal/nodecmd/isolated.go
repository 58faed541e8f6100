package nodecmd

import (
	"os/exec"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
)

// "kelpie chaos app" tests a user's application by breaking the nodes that run it. These test nodes should use the
// user's real configuration file, so that they have the same queues, programs and limits. But they must never reach
// the real Redis, relay the real outbox or notify anybody. Isolate removes such settings from the file.

// Isolated is a configuration file without the settings that tie a node to its real cluster.
type Isolated struct {
	Text     []byte // the file without the ignored settings, and without its programs
	Prefix   string
	Table    string              // the name of the outbox table
	Programs map[string][]string // the program of a kind with its arguments
	Ignored  []string            // the keys of the settings that were removed because they name the real cluster
}

// tiesToCluster reports whether a setting names a server, an address or a file of the real
// cluster.
func tiesToCluster(key string) bool {
	return slices.Contains([]string{"redis", "outbox", "outbox_replicas", "notify", "notify_alive", "join", "name", "state_dir"}, key) ||
		strings.HasPrefix(key, "http") || strings.HasPrefix(key, "gossip") && key != "gossip_preset"
}

// Isolate reads and checks the configuration file at path, and returns the part that the nodes of a test may use.
// It does not read the secrets to which the ignored settings refer.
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
