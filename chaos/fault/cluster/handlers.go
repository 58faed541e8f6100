package cluster

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// To test circuit breakers, a chaos run needs a node that is alive but fails every job. The run creates a file for
// that node, and the test handler fails for as long as the file exists. The run can also make nodes reload their
// configuration meanwhile, to check that a reload does not disturb the breakers.

// configFile is the configuration of the nodes in a run with Settings.Reloads. It exists only so that the nodes
// have something to reload.
const configFile = "kelpie.yaml"

func (c *Cluster) writeConfig() error {
	if !c.spec.Settings.Reloads {
		return nil
	}
	return os.WriteFile(filepath.Join(c.dir, configFile), []byte("log_level: info\n"), 0o600)
}

// SetFailing makes every handler of a node fail, or work again.
func (c *Cluster) SetFailing(node string, failing bool) error {
	path := history.FailingFile(c.dir, node)
	if failing {
		return os.WriteFile(path, nil, 0o600)
	}
	return os.RemoveAll(path)
}

// Reload sends SIGHUP to a node, if it runs.
func (c *Cluster) Reload(node string) {
	for _, n := range c.nodes {
		if n.Name() == node && n.Running() {
			_ = syscall.Kill(n.PID(), syscall.SIGHUP) // it may have just ended
		}
	}
}
