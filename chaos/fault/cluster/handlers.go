package cluster

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// configFile gives the nodes of a run with Settings.Reloads something to read again.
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
