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

// A soak is a long chaos run that looks for anything that grows without bound. On three machines that includes the
// disks, which old backups, leftover files or an AOF that is never rewritten would fill. This file measures what
// each disk holds. It also makes a "daily" backup every 45 seconds, so that a run of half an hour sees the backups
// of many days.

// These are the names of the amounts that ReadDisks adds to a soak's reading. Each amount of a disk is the highest
// among the three machines.
const (
	DiskFiles      = "disk_files"
	DiskOtherBytes = "disk_other_bytes"   // in all files except the backups and the AOF
	DiskOverdue    = "disk_overdue_bytes" // by how much the AOF exceeds the size for a rewrite
	Backups        = "backups"            // the backups made so far on all machines; also a name in Coverage
)

// NodeConnections is the name of the amount in a soak's reading that counts one node's connections to the master.
const NodeConnections = "node_connections"

// backupScript replaces the systemd timer kelpie-backup.timer, and makes a backup every 45 s. It first renames
// today's backup to an old date, so that each round looks like a new day. $1 is the kelpie binary.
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

// BacksUp reports whether any machine is making a backup at this moment.
func (t *Three) BacksUp() bool {
	return slices.ContainsFunc(t.All, func(m *Machine) bool {
		_, err := os.Stat(filepath.Join(m.root, "backup.runs"))
		return err == nil
	})
}

// leastRewrite is the default of Redis's auto-aof-rewrite-min-size. Above this size, Redis rewrites an AOF that has
// doubled since its last rewrite.
const leastRewrite = 64 << 20

// ReadDisks measures the files on the machines' disks, and stores the results in amounts.
func (t *Three) ReadDisks(amounts map[string]float64) {
	for _, m := range t.All {
		for name, amount := range m.readDisk() {
			amounts[name] = max(amounts[name], float64(amount))
		}
		done, _ := os.ReadFile(filepath.Join(m.root, "backup.done")) // each backup appends one line
		amounts[Backups] += float64(bytes.Count(done, []byte("\n")))
	}
}

// readDisk measures the files on one machine's disk. It skips a file that is deleted during the walk.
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
