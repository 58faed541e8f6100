package main

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/lab/cc"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// peer is another queue that keeps three copies, and syncs a job before it confirms it.
type peer struct {
	name  string
	hint  string // how to get it
	find  func(context.Context) (program, version string, _ error)
	start func(ctx context.Context, h *hosts, program, disk string) (address string, _ error)

	program, version string // what find has returned
}

var peers = []peer{
	{
		name: "nats", find: findNATS, start: startNATS,
		hint: "Put nats-server 2.11 or later on the PATH, for example with: go install github.com/nats-io/nats-server/v2@latest",
	},
	{
		name: "rabbitmq", find: findRabbitMQ, start: startRabbitMQ,
		hint: "Install the package rabbitmq-server, or put it on the PATH with its Erlang",
	},
}

func findNATS(ctx context.Context) (program, version string, err error) {
	if program, err = exec.LookPath("nats-server"); err != nil {
		return "", "", errors.New("nats-server is missing")
	}
	if version, err = output(ctx, "", program, "--version"); err != nil {
		return "", "", err
	}
	// 2.10 has sync_interval: always, but cannot place the leader of a consumer.
	var major, minor int
	if _, err := fmt.Sscanf(version, "nats-server: v%d.%d", &major, &minor); err != nil || major < 2 || major == 2 && minor < 11 {
		return "", "", fmt.Errorf("%q is too old", version)
	}
	return program, version, nil
}

//go:embed programs/slowsync.c
var slowSyncSource []byte

const natsConfig = `server_name: %q
listen: "%s:4222"
jetstream { store_dir: %q, sync_interval: always }
cluster { name: bench, listen: "%[2]s:6222", routes: [%[4]s] }
`

func startNATS(ctx context.Context, h *hosts, program, disk string) (address string, _ error) {
	slowSync := filepath.Join(h.group.Dir(), "slowsync")
	if err := cc.Build(ctx, slowSync, slowSyncSource, "-pthread"); err != nil {
		return "", err
	}
	var routes, addresses []string
	for _, host := range h.servers {
		routes = append(routes, fmt.Sprintf(`"nats://%s:6222"`, host.IP))
		addresses = append(addresses, "nats://"+host.IP+":4222")
	}
	var servers []*process.Child
	for _, host := range h.servers {
		dir := filepath.Join(disk, host.Name)
		config := fmt.Appendf(nil, natsConfig, strings.ReplaceAll(host.IP, ".", "-"), host.IP, dir, strings.Join(routes, ", "))
		if err := os.WriteFile(dir+".conf", config, 0o600); err != nil {
			return "", err
		}
		server, err := h.start(host, nil, slowSync, fmt.Sprint(h.sync.Milliseconds()), program, "--config", dir+".conf")
		if err != nil {
			return "", err
		}
		servers = append(servers, server)
	}
	for _, server := range servers {
		if err := awaitLog(ctx, server, "metadata leader"); err != nil {
			return "", err
		}
	}
	return strings.Join(addresses, ","), nil
}

func findRabbitMQ(context.Context) (program, version string, err error) {
	program, err = exec.LookPath("rabbitmq-server")
	if err != nil || strings.HasPrefix(program, "/usr/sbin/") { // that script changes the user
		program, err = exec.LookPath("/usr/lib/rabbitmq/bin/rabbitmq-server")
	}
	if err != nil {
		return "", "", errors.New("rabbitmq-server is missing")
	}
	if _, err := exec.LookPath("epmd"); err != nil {
		return "", "", errors.New("epmd of Erlang is missing")
	}
	script, err := filepath.EvalSymlinks(program)
	plugins, _ := filepath.Glob(filepath.Join(script, "../../plugins/rabbit-[0-9]*"))
	version = "RabbitMQ"
	if len(plugins) == 1 {
		version += " " + strings.TrimPrefix(filepath.Base(plugins[0]), "rabbit-")
	}
	return program, version, err
}

// erlangArgs keep idle schedulers from spinning, since all hosts share the cores.
const erlangArgs = "-start_epmd false +sbwt none +sbwtdcpu none +sbwtdio none"

func startRabbitMQ(ctx context.Context, h *hosts, program, disk string) (address string, _ error) {
	slowSyncs, err := machines.SlowSyncs(ctx, h.group.Dir(), h.sync)
	if err != nil {
		return "", err
	}
	config := "loopback_users = none\ncluster_formation.peer_discovery_backend = classic_config\n"
	for i, host := range h.servers {
		config += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = rabbit@%s\n", i+1, host.IP)
	}
	configFile, cookie := filepath.Join(disk, "rabbitmq.conf"), rand.Text()
	if err := os.WriteFile(configFile, []byte(config), 0o600); err != nil {
		return "", err
	}
	var servers []*process.Child
	for _, host := range h.servers {
		dir := filepath.Join(disk, host.Name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			return "", err
		}
		if _, err := h.start(host, nil, "epmd"); err != nil {
			return "", err
		}
		server, err := h.start(host, append([]string{
			"HOME=" + dir, "RABBITMQ_USE_LONGNAME=true", "RABBITMQ_NODENAME=rabbit@" + host.IP, "RABBITMQ_CONFIG_FILE=" + configFile,
			"RABBITMQ_MNESIA_BASE=" + dir, "RABBITMQ_LOG_BASE=" + dir, "RABBITMQ_LOGS=-", "RABBITMQ_ENABLED_PLUGINS_FILE=" + dir + "/plugins",
			"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-setcookie " + cookie + " " + erlangArgs,
		}, slowSyncs...), program)
		if err != nil {
			return "", err
		}
		servers = append(servers, server)
	}
	for _, server := range servers {
		if err := awaitLog(ctx, server, "Server startup complete"); err != nil {
			return "", err
		}
	}
	// A server that is alone would keep only one copy of a queue.
	err = awaitLog(ctx, servers[0], "node 'rabbit@"+h.servers[1].IP+"' up", "node 'rabbit@"+h.servers[2].IP+"' up")
	return "amqp://guest:guest@" + h.servers[0].IP + ":5672/", err
}
