package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// Boot starts Redis and the Sentinel, or lets them go on if they are frozen.
func (m *Machine) Boot(ctx context.Context) (err error) {
	for _, p := range []*process.Service{m.Redis, m.Sentinel} {
		p.Resume()
		if !p.Running() {
			err = errors.Join(err, p.Start(ctx))
		}
	}
	return err
}

// Kill is kill -9 of Redis and the Sentinel.
func (m *Machine) Kill() {
	m.Redis.Kill()
	m.Sentinel.Kill()
}

// Freeze is SIGSTOP of both.
func (m *Machine) Freeze() {
	m.Redis.Pause()
	m.Sentinel.Pause()
}

// Wipe deletes the data of a killed machine. With all, it also deletes the role of its Redis and
// the state of its Sentinel.
func (m *Machine) Wipe(all bool) error {
	data := filepath.Join(m.root, "var/lib/kelpie-redis")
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

// Lag makes a replica miss what its master sends. All other connections go on.
func (m *Machine) Lag(ctx context.Context) error {
	link, err := m.do(ctx, "6379", "client", "list", "type", "master")
	port := localPort.FindStringSubmatch(link)
	if port == nil {
		return errors.Join(err, fmt.Errorf("%s has no link to a master", m.Name))
	}
	return m.drop(ctx, "INPUT", "-p", "tcp", "--sport", "6379", "--dport", port[1])
}

// Mend ends the cuts and the lag of this machine.
func (m *Machine) Mend(ctx context.Context) error { return m.iptables(ctx, "--flush") }

// Failover asks the Sentinel of this machine to replace the master.
func (m *Machine) Failover(ctx context.Context) error {
	_, err := m.do(ctx, "26379", "sentinel", "failover", masterName)
	return err
}

func (m *Machine) do(ctx context.Context, port string, command ...any) (string, error) {
	rdb := redis.NewClient(&redis.Options{Addr: m.IP + ":" + port, Username: "admin", Password: m.password, Protocol: 2, MaxRetries: -1})
	defer rdb.Close()
	return rdb.Do(ctx, command...).Text()
}

func (m *Machine) drop(ctx context.Context, chain string, match ...string) error {
	return m.iptables(ctx, append([]string{"--append", chain, "--jump", "DROP"}, match...)...)
}

// iptables changes only the firewall of this machine's namespace.
func (m *Machine) iptables(ctx context.Context, args ...string) error {
	program, args := m.Enter("iptables", append([]string{"--wait"}, args...))
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, args, err, out)
	}
	return nil
}
