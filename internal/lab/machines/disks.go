package machines

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// What ReadDisks adds to a reading of a soak. The amounts of disks are those of the machine with the most.
const (
	DiskFiles      = "disk_files"
	DiskOtherBytes = "disk_other_bytes"   // of all files but the backups and the append-only files
	DiskOverdue    = "disk_overdue_bytes" // of the append-only files, beyond the size at which Redis rewrites them
	Backups        = "backups"            // made so far on all machines; also a name of Coverage
)

// NodeConnections is the amount of a soak on three machines that counts one node's connections to the master.
const NodeConnections = "node_connections"

// backupScript stands for kelpie-backup.timer, on a machine whose days last 45 s. So it first gives
// today's backup an earlier date. $1 is kelpie.
const backupScript = `while rm -f "$MACHINE_ROOT/backup.runs" && sleep 45; do
	: >"$MACHINE_ROOT/backup.runs"
	for file in "$MACHINE_ROOT"/var/lib/kelpie-redis/backups/kelpie-"$(date +%F)"-*.rdb; do
		[ ! -e "$file" ] || mv "$file" "${file%/*}/kelpie-2000-01-01-$(date +%s).rdb"
	done
	"$1" machines redis daily-backup && date >>"$MACHINE_ROOT/backup.done"
done`

func (m *Machine) backupUnit(g *process.Group, failed func(error)) *process.Service {
	return process.NewService("backup-"+m.Name, g, func() process.Command {
		c := process.Command{Env: []string{"MACHINE_ROOT=" + m.root}}
		c.Program, c.Args = m.Enter("/bin/sh", []string{"-c", backupScript, "unit", m.kelpie})
		return c
	}, failed)
}

// BacksUp reports that some machine is making a backup.
func (t *Three) BacksUp() bool {
	return slices.ContainsFunc(t.All, func(m *Machine) bool {
		_, err := os.Stat(filepath.Join(m.root, "backup.runs"))
		return err == nil
	})
}

// leastRewrite is the default of auto-aof-rewrite-min-size. Above it, Redis rewrites files that have doubled.
const leastRewrite = 64 << 20

// ReadDisks adds what the machines hold on their disks to amounts.
func (t *Three) ReadDisks(amounts map[string]float64) {
	for _, m := range t.All {
		for name, amount := range m.readDisk() {
			amounts[name] = max(amounts[name], float64(amount))
		}
		done, _ := os.ReadFile(filepath.Join(m.root, "backup.done")) // one line for each
		amounts[Backups] += float64(bytes.Count(done, []byte("\n")))
	}
}

// readDisk skips a file that is deleted meanwhile.
func (m *Machine) readDisk() map[string]int64 {
	var files, other, appendOnly, base int64
	_ = filepath.Walk(m.disk(), func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return nil
		}
		files++
		switch folder := filepath.Base(filepath.Dir(path)); {
		case folder == "appendonlydir":
			appendOnly += info.Size()
			if strings.HasSuffix(path, ".base.rdb") {
				base = info.Size()
			}
		case folder != "backups":
			other += info.Size()
		}
		return nil
	})
	return map[string]int64{DiskFiles: files, DiskOtherBytes: other, DiskOverdue: max(0, appendOnly-max(2*base, leastRewrite))}
}
