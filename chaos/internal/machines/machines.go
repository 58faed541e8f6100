// Package machines runs Redis and a Sentinel on each of three machines, with the script and the
// settings that deploy/install uses. A machine is a network namespace, so this needs Linux and root.
package machines

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/machine"
	"github.com/kelpiehq/kelpie/internal/sentinel"
	"github.com/kelpiehq/kelpie/queue"
)

const masterName = "kelpie-confirmed"

// Host is the network namespace of a node.
type Host struct {
	Name, IP string
	Enter    func(program string, args []string) (string, []string) // makes a command run there
}

// Machine is a host with its Redis and its Sentinel.
type Machine struct {
	Host
	Redis, Sentinel *process.Service

	root, password string
}

// Three are the machines of a run.
type Three struct {
	All []*Machine
	URL string // for nodes and producers
	Dir string // of all their files

	rdb *redis.Client
}

// Start starts all servers, and waits until the reserve is whole. failed gets the error of a
// process that ends by itself. The group ends the processes.
func Start(ctx context.Context, g *process.Group, hosts []Host, failed func(error)) (*Three, error) {
	if len(hosts) < sentinel.Machines {
		return nil, errors.New("three machines need at least three nodes")
	}
	for _, program := range []string{"redis-server", "redis-cli", "iptables"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("three machines need the program %s", program)
		}
	}
	t, password := &Three{Dir: filepath.Join(g.Dir(), "machines")}, rand.Text()
	var ips []string
	for _, h := range hosts[:sentinel.Machines] {
		m := &Machine{Host: h, root: filepath.Join(t.Dir, h.Name), password: password}
		m.Redis = process.NewService("redis-"+h.Name, g, func() process.Command { return m.script("server") }, failed)
		m.Sentinel = process.NewService("sentinel-"+h.Name, g, func() process.Command { return m.script("sentinel") }, failed)
		t.All, ips = append(t.All, m), append(ips, h.IP)
	}
	for _, m := range t.All {
		if err := m.install(ctx, g, ips); err != nil {
			return nil, err
		}
	}
	for _, m := range t.All {
		if err := m.Boot(ctx); err != nil {
			return nil, err
		}
	}
	t.URL = fmt.Sprintf("redis+sentinel://admin:%s@%s/%s?sentinel_username=reader&sentinel_password=%[1]s", password, strings.Join(ips, ","), masterName)
	var err error
	if t.rdb, err = queue.Connect(t.URL); err != nil {
		return nil, err
	}
	if _, _, err := t.WaitWhole(ctx); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return t, nil
}

// Close kills all servers.
func (t *Three) Close() error {
	for _, m := range t.All {
		m.Redis.Close()
		m.Sentinel.Close()
	}
	return t.rdb.Close()
}

// wholeWithin outlasts the 30 s for which a Sentinel rests after a freeze.
const wholeWithin = time.Minute

// WaitWhole waits until the reserve is whole, and returns the machines by their roles.
func (t *Three) WaitWhole(ctx context.Context) (master *Machine, replicas []*Machine, _ error) {
	for end := time.Now().Add(wholeWithin); ; {
		r := sentinel.HandleOf(t.rdb).Inspect(ctx)
		if r.Whole {
			for _, m := range t.All {
				if r.Instances[0].Addr == m.IP+":6379" {
					master = m
				} else {
					replicas = append(replicas, m)
				}
			}
			return master, replicas, nil
		}
		if time.Now().After(end) || history.Sleep(ctx, 300*time.Millisecond) != nil {
			return nil, nil, errors.New("the reserve is not whole: " + strings.Join(r.Lacks, "; "))
		}
	}
}

// install writes what deploy/install would. The first address is that of the first master.
func (m *Machine) install(ctx context.Context, g *process.Group, ips []string) error {
	etc := filepath.Join(m.root, "etc/kelpie-redis")
	users, err := machine.Files.ReadFile("sentinel.acl")
	if err := errors.Join(err, os.CopyFS(m.root, machine.Files), os.MkdirAll(etc, 0o700)); err != nil {
		return err
	}
	for name, text := range map[string]string{
		"address": m.IP, "machines": strings.Join(ips, "\n"), "admin.password": m.password,
		"users.acl":    "user default off ~* &* +@all\nuser admin on >" + m.password + " ~* &* +@all",
		"sentinel.acl": strings.NewReplacer("ANOTHER-PASSWORD", m.password, "SENTINEL-PASSWORD", m.password).Replace(string(users)),
	} {
		if err := os.WriteFile(filepath.Join(etc, name), []byte(text+"\n"), 0o600); err != nil {
			return err
		}
	}
	child, err := g.Start(m.script("init", ips[0]))
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, child.Kill)()
	if err := child.Err(); err != nil {
		return fmt.Errorf("kelpie-redis init, which needs Redis 7 or later: %w: %s", err, child.LogTail(5))
	}
	return nil
}

func (m *Machine) script(args ...string) process.Command {
	c := process.Command{Name: "redis-" + m.Name, Env: []string{"MACHINE_ROOT=" + m.root}}
	c.Program, c.Args = m.Enter("/bin/sh", append([]string{filepath.Join(m.root, "kelpie-redis")}, args...))
	return c
}
