// Package machines runs Redis, a Sentinel and a keeper on each of three machines, as the units of
// the package do. A machine is a network namespace, so this needs Linux and root.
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

	backups              *process.Service // nil without Options.Backups
	root, password, url  string
	kelpie, prefix, shim string
	authority            string // of TLS, or ""
	sync                 time.Duration
	olderFiles           map[string][]byte // see RememberFiles
}

// Options of three machines.
type Options struct {
	Kelpie  string        // path of the binary under test
	Prefix  string        // of the nodes
	Sick    bool          // faults can make disks and clocks sick
	Sync    time.Duration // of a healthy disk, in whole milliseconds; 0: as fast as this machine's
	Backups bool          // each machine makes its daily backups, on days of 45 s
	Plain   bool          // no TLS
	Failed  func(error)   // gets the error of a unit that ends by itself
}

// Three are the machines of a run.
type Three struct {
	All []*Machine
	URL string // for nodes and producers
	Dir string // of all their files

	rdb               *redis.Client
	prefix, authority string
}

// Start starts all servers, and waits until the reserve is whole. The group ends the processes.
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

// Reserve inspects the machines from outside.
func (t *Three) Reserve(ctx context.Context) *sentinel.Reserve {
	return sentinel.HandleOf(t.rdb).Inspect(ctx, t.prefix)
}

// wholeWithin outlasts the 30 s for which a Sentinel rests after a freeze.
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

// install writes what "kelpie machines apply" would. The first address is that of the first master. The
// nodes of a run log in as admin, but the keeper finds their prefix in the rights of the user kelpie.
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
