package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/queue"
)

// This file starts and stops the processes of the fleet.

const nodeCount = 3

type fleet struct {
	options
	timetable

	crontabs, state string // temporary folders
	group           *process.Group
	redis           *redisserver.Server
	rdb             redis.UniversalClient
	jobs            *queue.Client
	token           string
	addresses       []string // of the nodes' HTTP API
	nodes           []*process.Child
	receiver        *httptest.Server

	mu       sync.Mutex
	messages []string // the event and the key of each notification
}

// open starts Redis, the receiver of notifications and the nodes.
func (f *fleet) open(ctx context.Context) (err error) {
	if f.kelpie, err = filepath.Abs(f.kelpie); err != nil {
		return err
	}
	if f.crontabs, err = os.MkdirTemp("", "kelpie-crontabs-"); err != nil {
		return err
	}
	if f.state, err = os.MkdirTemp(f.dir, "kelpie-crontabs-"); err != nil {
		return err
	}
	if f.group, err = process.Open(process.Options{Name: "kelpie-crontabs", Dir: filepath.Join(f.crontabs, "processes")}); err != nil {
		return err
	}
	if f.redis, err = redisserver.Start(ctx, f.group, redisserver.Options{}); err != nil {
		return err
	}
	if f.rdb, err = queue.Open(f.redis.URL()); err != nil {
		return err
	}
	if f.jobs, err = queue.New(f.rdb, queue.Options{}); err != nil {
		return err
	}
	f.receiver = httptest.NewServer(http.HandlerFunc(f.receive))
	var line string
	f.token, line = access.NewToken(access.Caller{Name: "fleet", Roles: []access.Role{access.Read, access.Work, access.Operate}, Queues: []string{"*"}})
	if err := os.WriteFile(f.path("tokens"), []byte(line+"\n"), 0o600); err != nil {
		return err
	}
	for range nodeCount {
		port, err := redisserver.FreePort("127.0.0.1")
		if err != nil {
			return err
		}
		f.addresses = append(f.addresses, "127.0.0.1:"+strconv.Itoa(port))
	}
	return f.startNodes(ctx)
}

func (f *fleet) path(name string) string { return filepath.Join(f.crontabs, name) }

func (f *fleet) receive(_ http.ResponseWriter, r *http.Request) {
	var m struct{ Event, Key string }
	if json.NewDecoder(r.Body).Decode(&m) == nil {
		rule, _, _ := strings.Cut(m.Key, ":")
		f.mu.Lock()
		defer f.mu.Unlock()
		f.messages = append(f.messages, rule+" "+m.Event)
	}
}

// takeMessages describes the notifications since its last call, such as "2 (missed appeared: 1, missed ended: 1)".
func (f *fleet) takeMessages() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	all, counts := f.messages, map[string]int{}
	f.messages = nil
	for _, m := range all {
		counts[m]++
	}
	var parts []string
	for m, n := range counts {
		parts = append(parts, fmt.Sprint(m, ": ", n))
	}
	slices.Sort(parts)
	return strings.TrimSuffix(fmt.Sprintf("%d (%s)", len(all), strings.Join(parts, ", ")), " ()")
}

// startNodes returns when each node has accepted the token, which also shows that the server at its address is ours.
func (f *fleet) startNodes(ctx context.Context) error {
	f.nodes = nil
	for i, address := range f.addresses {
		name := "n" + strconv.Itoa(i+1)
		node, err := f.group.Start(process.Command{Name: name, Program: f.kelpie, Args: []string{
			"node", "--redis", f.redis.URL(), "--name", name, "--gossip", "127.0.0.1:0", "--workers", "off",
			"--http", address, "--http-tokens", f.path("tokens"), "--notify", f.receiver.URL,
		}})
		if err != nil {
			return err
		}
		f.nodes = append(f.nodes, node)
	}
	for i, node := range f.nodes {
		for {
			_, err := f.get(ctx, f.addresses[i], "/v1/nodes")
			if err == nil {
				break
			}
			if node.HasEnded() || history.Sleep(ctx, 100*time.Millisecond) != nil {
				return fmt.Errorf("node %s does not answer: %w: %s", node.Name(), err, node.LogTail(3))
			}
		}
	}
	return nil
}

func (f *fleet) stopNodes() {
	for _, node := range f.nodes {
		node.Term()
	}
	for _, node := range f.nodes {
		<-node.Ended()
	}
}

// startAgents writes the crontab, which is the same on all hosts, and starts an agent for each host. An entry's
// program is only its shell. It appends its host, its name, its tick and the uptime of this machine to one file.
func (f *fleet) startAgents() error {
	text := "MAILTO=\"\"\n"
	for entry := range f.entries {
		var minutes []string
		for _, tick := range f.ticksOf(entry) {
			minutes = append(minutes, strconv.Itoa(tick.UTC().Minute()))
		}
		text += fmt.Sprintf("# kelpie: name=entry%d\n%s * * * * read now _ </proc/uptime; echo $HOST.%[1]d $KELPIE_JOB_DUE_AT $now >>\"$STARTS\"\n",
			entry, strings.Join(minutes, ","))
	}
	if err := os.WriteFile(f.path("crontab"), []byte(text), 0o600); err != nil {
		return err
	}
	for i := range f.hosts {
		host := fmt.Sprintf("host%03d", i+1)
		_, err := f.group.Start(process.Command{
			Name: host, Program: "unshare",
			Args: []string{"--uts", "sh", "-c", `hostname "$0" && exec "$@"`, host, f.kelpie, "cron", f.path("crontab")},
			Env: []string{
				"KELPIE_API=http://" + strings.Join(f.addresses, ",http://"), "KELPIE_TOKEN=" + f.token, "TZ=UTC",
				"STATE_DIRECTORY=" + filepath.Join(f.state, host), "HOST=" + host, "STARTS=" + filepath.Join(f.state, "starts"),
			},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// close ends all that open has started, as far as it came.
func (f *fleet) close() (err error) {
	if f.jobs != nil {
		err = errors.Join(f.jobs.Close(), f.rdb.Close())
	}
	if f.redis != nil {
		err = errors.Join(err, f.redis.Close())
	}
	if f.group != nil {
		err = errors.Join(err, f.group.Close())
	}
	if f.receiver != nil {
		f.receiver.Close()
	}
	return errors.Join(err, os.RemoveAll(f.crontabs), os.RemoveAll(f.state))
}
