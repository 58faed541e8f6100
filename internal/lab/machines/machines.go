// Package machines simulates Kelpie's installation on three machines, so that chaos runs and benchmarks can test it
// on a single host. Each simulated machine is a network namespace with its own folder of files, which is why the
// package needs Linux and root.
//
// Each machine runs the same three programs as the systemd units of Kelpie's Debian package: a Redis, a Sentinel,
// and a keeper, which watches the machine and heals it. This file sets the machines up and starts them. Most other
// files break them in some way.
package machines

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/machine"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/queue"
)

const masterName = "kelpie-confirmed"

// Host is the network namespace of a node.
type Host struct {
	Name, IP string
	Enter    func(program string, args []string) (string, []string) // makes a command run there
}

// Machine is a host with its Redis, its Sentinel and its keeper.
type Machine struct {
	Host
	Redis, Sentinel, Keeper *process.Service

	backups              *process.Service // nil unless Options.Backups is set
	root, password, url  string
	kelpie, prefix, shim string
	authority            string // the TLS certificate authority; "" without TLS
	sync                 time.Duration
	olderFiles           map[string][]byte // see RememberFiles
}

// Options configure the three machines.
type Options struct {
	Kelpie  string        // path of the binary under test
	Prefix  string        // the key prefix of the nodes
	Sick    bool          // prepare for faults of disks and clocks (see sick.go)
	Sync    time.Duration // the time of a sync on a healthy disk, in whole ms; 0 adds no delay
	Backups bool          // each machine makes its "daily" backup every 45 s
	Plain   bool          // no TLS
	Failed  func(error)   // gets the error of a unit that ends by itself
}

// Three are the machines of a run.
type Three struct {
	All []*Machine
	URL string // the address of Redis, for nodes and producers
	Dir string // the folder that holds the files of all machines

	rdb               *redis.Client
	prefix, authority string
}

// Start sets up a machine on each of the first three hosts, and starts its servers. It waits until the reserve is
// whole, which means that the replicas and Sentinels are ready for a failover. Closing g ends all processes.
func Start(ctx context.Context, g *process.Group, hosts []Host, o Options) (_ *Three, err error) {
	if len(hosts) < sentinel.Machines {
		return nil, errors.New("three machines need at least three nodes")
	}
	for _, program := range []string{"redis-server", "redis-cli", "iptables"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("three machines need the program %s", program)
		}
	}
	t, password, shim := &Three{Dir: filepath.Join(g.Dir(), "machines"), prefix: o.Prefix}, rand.Text(), ""
	if o.Sick || o.Sync > 0 {
		if shim, err = buildShim(ctx, t.Dir); err != nil {
			return nil, err
		}
	}
	var ips []string
	for _, h := range hosts[:sentinel.Machines] {
		ips = append(ips, h.IP)
	}
	t.URL = fmt.Sprintf("redis+sentinel://admin:%s@%s/%s?sentinel_username=reader&sentinel_password=%[1]s", password, strings.Join(ips, ","), masterName)
	if !o.Plain {
		if err := t.useTLS(ctx); err != nil {
			return nil, err
		}
	}
	if t.HasTLS() {
		t.URL = strings.Replace(t.URL, "redis", "rediss", 1) + "&ca=" + url.QueryEscape(t.caFile())
	}
	for _, h := range hosts[:sentinel.Machines] {
		m := &Machine{Host: h, root: filepath.Join(t.Dir, h.Name), password: password, url: t.URL, kelpie: o.Kelpie, prefix: o.Prefix, shim: shim, authority: t.authority, sync: o.Sync}
		m.Redis = m.unit(g, "redis", UnitRedis, o.Failed)
		m.Sentinel = m.unit(g, "sentinel", UnitSentinel, o.Failed)
		m.Keeper = m.unit(g, "keeper", UnitKeeper, o.Failed)
		if o.Backups {
			m.backups = m.backupUnit(g, o.Failed)
		}
		t.All = append(t.All, m)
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
		for _, unit := range m.units() {
			unit.Close()
		}
	}
	return t.rdb.Close()
}

// Client returns a client of a namespace. The caller closes it.
func (t *Three) Client(prefix string) (*queue.Client, error) {
	return queue.New(t.rdb, queue.Options{Prefix: prefix})
}

// Reserve asks the servers and Sentinels, as a client would, whether they are ready for a failover.
func (t *Three) Reserve(ctx context.Context) *sentinel.Reserve {
	return sentinel.HandleOf(t.rdb).Inspect(ctx, t.prefix)
}

// wholeWithin is the timeout of WaitWhole. It is longer than the 30 s for which a Sentinel stays passive after it
// was frozen.
const wholeWithin = time.Minute

// WaitWhole waits until the reserve is whole, and returns the machines by their roles.
func (t *Three) WaitWhole(ctx context.Context) (master *Machine, replicas []*Machine, _ error) {
	for end := time.Now().Add(wholeWithin); ; {
		r := t.Reserve(ctx)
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

func (m *Machine) dataDir() string { return filepath.Join(m.root, "var/lib/kelpie-redis") }
func (m *Machine) runDir() string  { return filepath.Join(m.root, "run/kelpie-redis") }

// install writes the files that "kelpie machines apply" would write. The first of ips is the address of the initial
// master. The nodes of a run log in to Redis as admin, but the user kelpie must exist too, because the keeper
// learns the key prefix from that user's rights.
func (m *Machine) install(ctx context.Context, g *process.Group, ips []string) error {
	etc := filepath.Join(m.root, "etc/kelpie-redis")
	users, err := machine.Files.ReadFile("sentinel.acl")
	if err := errors.Join(err, os.MkdirAll(etc, 0o700), os.MkdirAll(m.runDir(), 0o700)); err != nil {
		return err
	}
	files := map[string]string{
		"address": m.IP, "machines": strings.Join(ips, "\n"), "admin.password": m.password, "../hostname": m.Name,
		"users.acl":    fmt.Sprintf("user default off ~* &* +@all\nuser admin on >%s ~* &* +@all\nuser kelpie on >%[1]s ~%s:* &kelpie +@all", m.password, m.prefix),
		"sentinel.acl": strings.NewReplacer("off >ANOTHER-PASSWORD", "on >"+m.password, "off >SENTINEL-PASSWORD", "on >"+m.password).Replace(string(users)),
	}
	if err := m.addTLS(files); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(etc, name), []byte(text+"\n"), 0o600); err != nil {
			return err
		}
	}
	if m.shim != "" {
		if err := m.prepareSickness(ctx, g); err != nil {
			return err
		}
	}
	if err := m.Script(ctx, "init", ips[0]); err != nil {
		return fmt.Errorf("three machines need Redis 7 or later: %w", err)
	}
	return nil
}
