package redisserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// To test a failover, Kelpie needs a real setup with Sentinels, which are the Redis processes that replace a failed
// master. This file starts one on a single machine, and can kill its master. Most of the code waits until all six
// processes agree again, so that a test does not continue while a failover is still under way.

// Sentinel is a setup of a master, two replicas, and three Sentinels that watch them. The Sentinels replace a
// master that has been silent for 1.5 s.
type Sentinel struct {
	master    string // the name under which the Sentinels know the master
	servers   []*Server
	sentinels []*sentinel
}

// sentinel is one of the three Sentinel processes.
type sentinel struct {
	addr  string
	child *process.Child
	rdb   *redis.SentinelClient
}

// StartSentinel starts all six processes. It waits until the Sentinels know each other and the replicas have the
// master's data.
//
// The options apply to each of the three servers, and o.Name is the prefix of their process names. If o.Name ends
// in "-confirmed", it also becomes the name of the master. By that name, Kelpie knows that each reply must wait for
// a replica.
func StartSentinel(ctx context.Context, g *process.Group, o Options) (_ *Sentinel, err error) {
	if o, err = o.withDefaults(ctx); err != nil {
		return nil, err
	}
	s := &Sentinel{master: "mymaster"}
	if strings.HasSuffix(o.Name, "-confirmed") {
		s.master = o.Name
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	name := o.Name
	o.Args = append([]string{"--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"}, o.Args...)
	master := ""
	for i := range 3 {
		o.Name = name + "-" + strconv.Itoa(i+1)
		r, err := start(ctx, g, o, master)
		if err != nil {
			return nil, err
		}
		s.servers = append(s.servers, r)
		master = s.servers[0].hostPort()
	}
	for i := range 3 {
		w, err := Retry(ctx, func() (*sentinel, error) { return s.startOne(ctx, g, o, "sentinel-"+strconv.Itoa(i+1)) })
		if err != nil {
			return nil, err
		}
		s.sentinels = append(s.sentinels, w)
	}
	return s, s.waitHealthy(ctx)
}

// hostPort returns the server's address as "host port", the form that the configuration of Redis uses.
func (s *Server) hostPort() string { return s.o.Host + " " + strconv.Itoa(s.port) }

func (s *Sentinel) startOne(ctx context.Context, g *process.Group, o Options, name string) (*sentinel, error) {
	port, err := FreePort(o.Host)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(s.servers[0].dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	config := filepath.Join(dir, "sentinel.conf")
	lines := []string{
		"port " + strconv.Itoa(port), "bind " + o.Host, "protected-mode no", `dir "` + dir + `"`,
		"sentinel announce-ip " + o.Host,
		"sentinel monitor " + s.master + " " + s.servers[0].hostPort() + " 2",
		"sentinel down-after-milliseconds " + s.master + " 1500",
		"sentinel failover-timeout " + s.master + " 3000",
		"sentinel parallel-syncs " + s.master + " 2",
	}
	if err := os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		return nil, err
	}
	w := &sentinel{addr: net.JoinHostPort(o.Host, strconv.Itoa(port))}
	w.child, err = g.Start(process.Command{Name: name, Program: o.Program, Args: []string{config, "--sentinel"}})
	if err != nil {
		return nil, err
	}
	w.rdb = redis.NewSentinelClient(clientOptions(w.addr, ""))
	err = waitFor(ctx, w.child, func(ctx context.Context) error {
		if err := dial(ctx, w.addr); err != nil { // go-redis would log that nobody listens yet
			return err
		}
		info := redis.NewStringCmd(ctx, "info", "server")
		if err := w.rdb.Process(ctx, info); err != nil {
			return err
		}
		return checkProcess(info.Val(), w.child)
	})
	if err != nil {
		w.child.Kill()
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), w.rdb.Close())
	}
	return w, nil
}

// URL is redis+sentinel://host:port,host:port,host:port/mymaster.
func (s *Sentinel) URL() string {
	var addrs []string
	for _, w := range s.sentinels {
		addrs = append(addrs, w.addr)
	}
	return "redis+sentinel://" + strings.Join(addrs, ",") + "/" + s.master
}

// Servers are the three servers. Any of them can be the master.
func (s *Sentinel) Servers() []*Server { return s.servers }

// Master asks the Sentinels which server is the master.
func (s *Sentinel) Master(ctx context.Context) (*Server, error) {
	var all error
	for _, w := range s.sentinels {
		r, err := s.masterOf(ctx, w)
		if err == nil {
			return r, nil
		}
		all = errors.Join(all, err)
	}
	return nil, fmt.Errorf("no Sentinel knows the master: %w", all)
}

// masterOf asks one Sentinel.
func (s *Sentinel) masterOf(ctx context.Context, w *sentinel) (*Server, error) {
	hostPort, err := w.rdb.GetMasterAddrByName(ctx, s.master).Result()
	if err != nil {
		return nil, err
	}
	addr := net.JoinHostPort(hostPort[0], hostPort[1])
	for _, r := range s.servers {
		if r.Addr() == addr {
			return r, nil
		}
	}
	return nil, fmt.Errorf("the Sentinel at %s names %s, which is none of the servers", w.addr, addr)
}

// Failover kills the master as kill -9 does, and waits until another server has replaced it. It then restarts the
// killed server as a replica, and waits until all six processes are healthy.
func (s *Sentinel) Failover(ctx context.Context) error {
	old, err := s.Master(ctx)
	if err != nil {
		return err
	}
	old.changing.Lock()
	defer old.changing.Unlock()
	old.Kill()
	var next *Server
	err = waitFor(ctx, s.sentinels[0].child, func(ctx context.Context) error {
		if next, err = s.agreedMaster(ctx); err == nil && next == old {
			err = errors.New("there is no new master yet")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("failover from %s: %w", old.Addr(), err)
	}
	for _, r := range s.servers {
		r.setMaster(next)
	}
	if err := old.restart(ctx); err != nil {
		return err
	}
	return s.waitHealthy(ctx)
}

// Restart starts the three servers again with the data on their disks, and waits until all six processes are
// healthy. The last master starts first, so that the Sentinels have no reason to replace it.
func (s *Sentinel) Restart(ctx context.Context) error {
	master, err := s.Master(ctx)
	if err != nil {
		return err
	}
	replicas := slices.DeleteFunc(slices.Clone(s.servers), func(r *Server) bool { return r == master })
	for _, r := range append([]*Server{master}, replicas...) {
		r.setMaster(master)
		if err := r.Restart(ctx); err != nil {
			return err
		}
	}
	return s.waitHealthy(ctx)
}

// setMaster sets which master the server replicates after its next start. If that is the server itself, it starts
// as a master.
func (s *Server) setMaster(master *Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.master = ""
	if s != master {
		s.master = master.hostPort()
	}
}

// agreedMaster returns the master if all Sentinels name the same one.
func (s *Sentinel) agreedMaster(ctx context.Context) (*Server, error) {
	var master *Server
	for _, w := range s.sentinels {
		r, err := s.masterOf(ctx, w)
		if err != nil {
			return nil, err
		}
		if master != nil && r != master {
			return nil, errors.New("the Sentinels do not agree yet")
		}
		master = r
	}
	if err := dial(ctx, master.Addr()); err != nil { // dead, and not replaced yet
		return nil, err
	}
	info, err := master.replication(ctx)
	if err == nil && info["role"] != "master" {
		err = fmt.Errorf("%s is no master yet", master.Addr())
	}
	return master, err
}

// waitHealthy waits until both replicas have the master's data, and each Sentinel
// knows them and the other Sentinels. On an overloaded machine the Sentinels may
// change the master meanwhile.
func (s *Sentinel) waitHealthy(ctx context.Context) error {
	err := waitFor(ctx, s.sentinels[0].child, func(ctx context.Context) error {
		master, err := s.agreedMaster(ctx)
		if err != nil {
			return err
		}
		for _, r := range s.servers {
			if err := r.checkReplica(ctx, master); err != nil {
				return err
			}
		}
		for _, w := range s.sentinels {
			if err := w.check(ctx, s.master); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the servers and their Sentinels do not become healthy: %w", err)
	}
	return nil
}

// checkReplica returns an error unless the server is the master, or is connected to the master as its replica.
func (s *Server) checkReplica(ctx context.Context, master *Server) error {
	if s == master {
		return nil
	}
	info, err := s.replication(ctx)
	if err == nil && (info["master_link_status"] != "up" || info["master_port"] != strconv.Itoa(master.port)) {
		err = fmt.Errorf("%s does not follow %s yet", s.Addr(), master.Addr())
	}
	return err
}

// replication returns the fields of INFO replication.
func (s *Server) replication(ctx context.Context) (map[string]string, error) {
	info, err := s.rdb.InfoMap(ctx, "replication").Result()
	return info["Replication"], err
}

// check returns an error until the Sentinel sees two healthy replicas and two other
// Sentinels.
func (w *sentinel) check(ctx context.Context, masterName string) error {
	m, err := w.rdb.Master(ctx, masterName).Result()
	if err != nil {
		return err
	}
	if m["flags"] != "master" || m["num-slaves"] != "2" || m["num-other-sentinels"] != "2" {
		return fmt.Errorf("the Sentinel at %s sees a %s with %s replicas, and %s other Sentinels", w.addr, m["flags"], m["num-slaves"], m["num-other-sentinels"])
	}
	replicas, err := w.rdb.Replicas(ctx, masterName).Result()
	if err != nil {
		return err
	}
	for _, r := range replicas {
		if r["flags"] != "slave" {
			return fmt.Errorf("the Sentinel at %s sees %s as %s", w.addr, r["name"], r["flags"])
		}
	}
	return nil
}

// Close closes the connections to all six processes. The process group ends the processes themselves.
func (s *Sentinel) Close() error {
	var all error
	for _, w := range s.sentinels {
		all = errors.Join(all, w.rdb.Close())
	}
	for _, r := range s.servers {
		all = errors.Join(all, r.Close())
	}
	return all
}
