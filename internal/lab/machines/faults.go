package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A chaos run breaks a simulated machine with the methods here: it cuts the power, freezes the processes, wipes the
// data, or drops packets. Network faults are firewall rules inside the machine's own network namespace, so they do
// not affect the real host. The methods in the second half query the machine's Redis, so that a fault can wait for
// the right moment and check its effect. Faults of disks and clocks are in sick.go.

// Boot starts the machine's units that are not running, and resumes those that are frozen.
func (m *Machine) Boot(ctx context.Context) (err error) {
	for _, unit := range m.units() {
		unit.Resume()
		if !unit.Running() {
			err = errors.Join(err, unit.Start(ctx))
		}
	}
	return err
}

// Kill simulates a loss of power: all units end at once, and the machine's /run is emptied.
func (m *Machine) Kill() error {
	m.Freeze()
	for _, unit := range m.units() {
		unit.Kill()
	}
	return errors.Join(os.RemoveAll(m.runDir()), os.Mkdir(m.runDir(), 0o700))
}

// Freeze stops all units of the machine with SIGSTOP, until the next Boot.
func (m *Machine) Freeze() {
	for _, unit := range m.units() {
		unit.Pause()
	}
}

// Wipe deletes the data of a killed machine. With all, it also deletes the role of its Redis and
// the state of its Sentinel.
func (m *Machine) Wipe(all bool) error {
	data := m.dataDir()
	if !all {
		return os.RemoveAll(filepath.Join(data, "appendonlydir"))
	}
	return errors.Join(os.RemoveAll(data), os.Mkdir(data, 0o700))
}

// CutOff drops all packets between this machine and others.
func (m *Machine) CutOff(ctx context.Context) error {
	return errors.Join(m.drop(ctx, "INPUT", "-i", "eth0"), m.drop(ctx, "OUTPUT", "-o", "eth0"))
}

// CutLink drops the packets between two machines.
func (m *Machine) CutLink(ctx context.Context, other *Machine) error {
	return errors.Join(m.drop(ctx, "INPUT", "-s", other.IP), other.drop(ctx, "INPUT", "-s", m.IP))
}

var localPort = regexp.MustCompile(`laddr=\S+:(\d+)`)

// Lag makes a replica fall behind, by dropping the packets that its master sends on the replication link. All other
// connections keep working. Lag also freezes the machine's keeper until the next Boot, because the keeper would
// repair the fault by opening a new link.
func (m *Machine) Lag(ctx context.Context) error {
	m.Keeper.Pause()
	link, err := m.do(ctx, "6379", "client", "list", "type", "master").Text()
	port := localPort.FindStringSubmatch(link)
	if port == nil {
		return errors.Join(err, fmt.Errorf("%s has no link to a master", m.Name))
	}
	return m.drop(ctx, "INPUT", "-p", "tcp", "--sport", "6379", "--dport", port[1])
}

// Mend removes all firewall rules of this machine, which ends its network faults.
func (m *Machine) Mend(ctx context.Context) error { return m.iptables(ctx, "--flush") }

// Failover asks the Sentinel of this machine to replace the master.
func (m *Machine) Failover(ctx context.Context) error {
	return m.do(ctx, "26379", "sentinel", "failover", masterName).Err()
}

// Do sends a command to this machine's Redis.
func (m *Machine) Do(ctx context.Context, command ...any) error {
	return m.do(ctx, "6379", command...).Err()
}

// Setting returns the value of a setting of this machine's Redis.
func (m *Machine) Setting(ctx context.Context, name string) (string, error) {
	pair, err := m.do(ctx, "6379", "config", "get", name).StringSlice()
	if len(pair) != 2 {
		return "", errors.Join(err, fmt.Errorf("%s has no setting %s", m.Name, name))
	}
	return pair[1], nil
}

// Configure changes a setting of this machine's Redis, and saves it so that it survives a restart.
func (m *Machine) Configure(ctx context.Context, name, value string) error {
	return errors.Join(m.Do(ctx, "config", "set", name, value), m.Do(ctx, "config", "rewrite"))
}

// Runs reports whether this machine's Redis and Sentinel both answer.
func (m *Machine) Runs(ctx context.Context) bool {
	return errors.Join(m.Do(ctx, "ping"), m.do(ctx, "26379", "ping").Err()) == nil
}

// Rewrites reports whether this machine's Redis is rewriting its AOF.
func (m *Machine) Rewrites(ctx context.Context) bool {
	info, _ := m.do(ctx, "6379", "info", "persistence").Text()
	return strings.Contains(info, "aof_rewrite_in_progress:1")
}

// Follows reports whether this machine's Redis is a replica with a working link to its master.
func (m *Machine) Follows(ctx context.Context) bool {
	info, _ := m.do(ctx, "6379", "info", "replication").Text()
	return strings.Contains(info, "master_link_status:up")
}

// Info returns a numeric field of INFO from this machine's Redis, or -1 if it cannot be read.
func (m *Machine) Info(ctx context.Context, name string) (n int64) {
	info, _ := m.do(ctx, "6379", "info").Text()
	_, rest, _ := strings.Cut(info, "\n"+name+":")
	if _, err := fmt.Sscan(rest, &n); err != nil {
		return -1
	}
	return n
}

// LongestLag is the most that a replica with a slower disk may fall behind its master. The limit is meant for a
// replica whose syncs take 6 ms while the master's take 2 ms.
const LongestLag = 2 * time.Second

// LagBehind measures how long a replica takes to get the writes that its master has now. It gives up
// at twice LongestLag.
func (m *Machine) LagBehind(ctx context.Context, master *Machine) time.Duration {
	offset, asked := master.Info(ctx, "master_repl_offset"), time.Now()
	for m.Info(ctx, "slave_repl_offset") < offset && time.Since(asked) < 2*LongestLag {
		if history.Sleep(ctx, 25*time.Millisecond) != nil {
			break
		}
	}
	return time.Since(asked)
}

func (m *Machine) do(ctx context.Context, port string, command ...any) *redis.Cmd {
	rdb := redis.NewClient(&redis.Options{Addr: m.IP + ":" + port, Username: "admin", Password: m.password, TLSConfig: m.tlsConfig(), Protocol: 2, MaxRetries: -1})
	defer rdb.Close()
	return rdb.Do(ctx, command...)
}

func (m *Machine) drop(ctx context.Context, chain string, match ...string) error {
	return m.iptables(ctx, append([]string{"--append", chain, "--jump", "DROP"}, match...)...)
}

// iptables changes only the firewall of this machine's namespace.
func (m *Machine) iptables(ctx context.Context, args ...string) error {
	program, args := m.Enter("iptables", append([]string{"--wait"}, args...))
	return command(ctx, program, args...)
}
