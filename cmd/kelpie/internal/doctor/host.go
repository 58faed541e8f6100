package doctor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// These checks of "kelpie doctor" examine the machine on which a node runs: its systemd unit, state directory,
// limit of open files, HTTP port and clock. The doctor usually runs in an operator's shell, whose user, limits and
// environment differ from the node's. So wherever the node has a systemd unit, the checks use the values of that
// unit and not their own.

// properties runs a systemd tool that prints lines of NAME=VALUE, and returns them as a map. It returns nil if the
// tool fails, as it does on a machine without systemd.
func properties(ctx context.Context, program string, args ...string) map[string]string {
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if err != nil {
		return nil
	}
	all := map[string]string{}
	for line := range strings.Lines(string(out)) {
		if k, v, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			all[k] = v
		}
	}
	return all
}

// askSystemd returns the properties of the node's unit, or nil if there is no such unit.
func (d *doctor) askSystemd(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	u := properties(ctx, "systemctl", "show", "--property=LoadState,ActiveState,SubState,NRestarts,ExecMainStartTimestampMonotonic,"+
		"UnitFileState,NeedDaemonReload,User,LimitNOFILE,StateDirectory,Environment", "--", d.unit)
	if u["LoadState"] != "loaded" {
		return nil
	}
	return u
}

func judgeUnit(name string, u map[string]string) (all []finding) {
	if u == nil {
		return nil
	}
	readLog := "journalctl -u " + name + " -n 20 shows why"
	restarts, _ := strconv.Atoi(u["NRestarts"]) // counted since an operator last started the unit
	awaitsRestart := strings.HasPrefix(u["SubState"], "auto-restart")
	hasJustStarted := u["ActiveState"] != "inactive" && sinceStart(u) < time.Minute
	hasJustCrashed := awaitsRestart || hasJustStarted
	switch {
	case u["ActiveState"] == "failed":
		all = append(all, bad(cli.ExitFailed, readLog, "%s has failed", name))
	case restarts >= health.ManyCrashes && hasJustCrashed:
		advice := readLog + "; after the repair: systemctl restart " + name
		all = append(all, bad(cli.ExitFailed, advice, "%s keeps crashing: systemd has restarted it %d times, the last time within a minute", name, restarts))
	case awaitsRestart:
		all = append(all, warn(readLog, "%s has ended, and systemd is about to restart it", name))
	}
	if u["UnitFileState"] == "disabled" {
		all = append(all, warn("systemctl enable "+name, "%s does not start when the machine does", name))
	}
	if u["NeedDaemonReload"] == "yes" {
		all = append(all, warn("systemctl daemon-reload", "systemd has not read the current version of %s", name))
	}
	if len(all) == 0 {
		all = append(all, fine("%s is %s", name, u["ActiveState"]))
	}
	return all
}

// sinceStart returns how long ago systemd last started the program of a unit.
func sinceStart(unit map[string]string) time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // cannot fail, because every kernel has this clock
	started, _ := strconv.ParseInt(unit["ExecMainStartTimestampMonotonic"], 10, 64)
	return time.Duration(now.Nano()) - time.Duration(started)*time.Microsecond
}

// nodeUser returns the user as which the node runs: the user of its unit, or the current user if there is no unit.
func (d *doctor) nodeUser() (*user.User, error) {
	if d.systemd != nil {
		return user.Lookup(cmp.Or(d.systemd["User"], "root"))
	}
	return user.Current()
}

// checkStateDir checks whether the node can write to its state directory.
func (d *doctor) checkStateDir(context.Context) []finding {
	dir := d.Config.StateDir
	if dir == "" {
		return []finding{fine("none: a restarted node cannot recover its own jobs; they wait until other nodes detect the crash")}
	}
	who, err := d.nodeUser()
	if err != nil {
		return []finding{bad(cli.ExitConfig, "create that user, or name another in the unit", "the unit's user is missing: %s", cli.OneLine(err.Error()))}
	}
	install := fmt.Sprintf("install -d -m 700 -o %s %s", who.Username, dir)
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && madeBySystemd(d.systemd, dir):
		return []finding{fine("%s will be created by systemd", dir)}
	case errors.Is(err, fs.ErrNotExist):
		if parent, err := os.Stat(filepath.Dir(dir)); err == nil && mayWrite(parent, who) {
			return []finding{fine("%s will be created", dir)}
		}
		return []finding{bad(cli.ExitConfig, install, "%s does not exist, and %s may not create it", dir, who.Username)}
	case err != nil:
		return []finding{bad(cli.ExitConfig, "name another folder by --state-dir", "%s: %s", dir, cli.FileError(err))}
	case !info.IsDir():
		return []finding{bad(cli.ExitConfig, "name a folder by --state-dir", "%s is not a folder", dir)}
	case !mayWrite(info, who):
		return []finding{bad(cli.ExitConfig, fmt.Sprintf("chown -R %s %s", who.Username, dir), "%s may not write to %s", who.Username, dir)}
	}
	mounts, _ := os.ReadFile("/proc/self/mounts") // Linux only
	if kind := fileSystem(string(mounts), dir); slices.Contains(remote, kind) {
		return []finding{warn("take a folder on a disk of this machine", "%s is on a network drive (%s), where a lock may not hold", dir, kind)}
	}
	return []finding{fine("%s can be written by %s", dir, who.Username)}
}

// madeBySystemd reports whether a folder is the StateDirectory of a unit.
func madeBySystemd(unit map[string]string, dir string) bool {
	return slices.ContainsFunc(strings.Fields(unit["StateDirectory"]), func(name string) bool {
		name, _, _ = strings.Cut(name, ":") // the part after the colon names a symbolic link to the folder
		return filepath.Join("/var/lib", name) == filepath.Clean(dir)
	})
}

// mayWrite reports whether the mode of a folder lets a user write. It ignores access control
// lists and additional groups.
func mayWrite(info fs.FileInfo, who *user.User) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	mode := info.Mode().Perm()
	switch {
	case !ok || who.Uid == "0":
		return true
	case who.Uid == strconv.Itoa(int(st.Uid)):
		return mode&0o300 == 0o300
	case who.Gid == strconv.Itoa(int(st.Gid)):
		return mode&0o030 == 0o030
	}
	return mode&0o003 == 0o003
}

// remote are the types of network file systems.
var remote = []string{"nfs", "nfs4", "cifs", "smb3", "9p", "afs", "ceph", "fuse.sshfs", "fuse.glusterfs", "fuse.s3fs"}

// fileSystem returns the type of the file system that holds path. mounts is the text of /proc/self/mounts.
func fileSystem(mounts, path string) (kind string) {
	path, _ = filepath.Abs(path)
	longest := -1
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		at := strings.TrimSuffix(f[1], "/")
		if (path == at || strings.HasPrefix(path, at+"/")) && len(at) >= longest {
			longest, kind = len(at), f[2]
		}
	}
	return kind
}

// checkFiles compares the limit of open files with the number of files that the node may need.
func (d *doctor) checkFiles(context.Context) []finding {
	var own syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &own); err != nil {
		return nil
	}
	most, from := uint64(own.Max), "here"
	if limit := d.systemd["LimitNOFILE"]; limit != "" {
		n, err := strconv.ParseUint(limit, 10, 64)
		if err != nil { // the value is "infinity"
			n = math.MaxUint64
		}
		most, from = n, "of the unit"
	}
	return []finding{judgeFiles(most, max(cmp.Or(d.Config.Workers, 10), 0), len(d.Config.Queues), from)}
}

// judgeFiles warns if the limit of open files (the argument "most") is too low for the worst case, in which every
// slot of the node runs a child process.
func judgeFiles(most uint64, workers, queues int, from string) finding {
	need := uint64(child.FilesNeeded(workers, queues))
	if most < need {
		return warn(fmt.Sprintf("LimitNOFILE=%d in the unit, or ulimit -n", max(need, 65536)), "the limit %s is %d, and %d workers may need %d", from, most, workers, need)
	}
	if most > 1<<40 {
		return fine("no limit %s", from)
	}
	return fine("the limit %s is %d, and %d workers may need %d", from, most, workers, need)
}

// checkHTTP asks the node on this machine for its health.
func (d *doctor) checkHTTP(ctx context.Context) []finding {
	if d.Config.HTTP == "" {
		return []finding{fine("off: no health check and no metrics (--http)")}
	}
	host, port, err := net.SplitHostPort(d.Config.HTTP)
	if err != nil {
		return nil // checkSettings reports a bad address
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "localhost"
	}
	at := net.JoinHostPort(host, port)
	answer, err := connect.GetHealth(ctx, at, "/readyz", d.Config.HTTPCert != "")
	shouldRun := d.systemd["ActiveState"] == "active" || d.systemd["ActiveState"] == "activating"
	if errors.Is(err, syscall.ECONNREFUSED) && shouldRun {
		return []finding{warn("journalctl -u "+d.unit+" -n 20 shows why", "nobody listens on %s, although the unit %s is started", at, d.unit)}
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return []finding{fine("nobody listens on %s: no node runs here now", at)}
	}
	if err != nil {
		return []finding{warn("is it the port of another program?", "%s does not answer: %s", at, connect.RedisMessage(err))}
	}
	defer answer.Body.Close()
	why, _ := io.ReadAll(io.LimitReader(answer.Body, 1000))
	if answer.StatusCode != http.StatusOK {
		return []finding{warn("it continues by itself when the cause is gone", "the node at %s takes no jobs: %s", at, bytes.TrimSpace(why))}
	}
	return []finding{fine("the node at %s takes jobs", at)}
}

// environ returns the environment of the node: the variables of its unit, or of this process if there is no unit.
func (d *doctor) environ() []string {
	if d.systemd == nil {
		return os.Environ()
	}
	return strings.Fields(strings.ReplaceAll(d.systemd["Environment"], `"`, ""))
}

func judgeProxies(environ []string) []finding {
	names := netio.ProxyVariables(environ)
	if len(names) == 0 {
		return nil
	}
	return []finding{warn("let this machine reach the endpoints directly: docs/reference/webhooks.md", "no proxy is used for them, although %s is set", strings.Join(names, " and "))}
}

func checkNTP(ctx context.Context) []finding {
	switch properties(ctx, "timedatectl", "show", "--property=NTPSynchronized")["NTPSynchronized"] {
	case "yes":
		return []finding{fine("synchronised")}
	case "no":
		return []finding{warn("apt-get install systemd-timesyncd, or chrony", "the clock of this machine is not synchronised")}
	}
	return nil
}
