package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

// redisHost stands for the machine of Redis in docs/production/one-redis.md. A folder is its root.
type redisHost struct {
	t    *testing.T
	root string
	port int
	env  []string
}

// hostCommands replace those that need root or systemd, or name another port.
const hostCommands = `
runuser() { shift 3; "$@"; }
chown() { test -e "$2"; }
systemctl() {
	case $1 in
	start) redis-server /etc/redis/redis.conf; until redis-cli --user admin --pass ANOTHER-PASSWORD ping | grep -q PONG; do sleep 0.1; done ;;
	stop) kill "$(cat /etc/redis/pid)"; while [ -e /etc/redis/pid ]; do sleep 0.1; done ;;
	esac
}
`

func newRedisHost(t *testing.T) *redisHost {
	server, _ := redisserver.Find(t.Context())
	cli, err := exec.LookPath("redis-cli")
	if _, missing := exec.LookPath("redis-check-rdb"); server == "" || err != nil || missing != nil {
		t.Skip("needs redis-server, redis-cli and redis-check-rdb")
	}
	h := &redisHost{t: t, root: testkit.Must(os.MkdirTemp("", "host"))} // short, for a socket
	t.Cleanup(h.remove)
	port := testkit.Must(redisserver.FreePort("127.0.0.1"))
	h.port = port
	packaged := fmt.Sprintf("port %d\ndaemonize yes\ndir /var/lib/redis\npidfile /etc/redis/pid\nlogfile /etc/redis/log\n", port)
	for name, text := range map[string]string{
		"etc/redis/redis.conf": h.inRoot(packaged + strings.Replace(blocksOf(manual.Read(t, "docs/production/one-redis.md").Text, "## Set up Redis")[1], "10.0.0.5 ", "", 1)),
		"etc/redis/users.acl":  usersTurnedOn("admin", "kelpie"),
		"bin/redis-cli":        fmt.Sprintf("#!/bin/sh\n[ \"$1\" = -s ] || set -- -p %d \"$@\"\nexec '%s' \"$@\"\n", port, cli),
		"var/lib/redis/.keep":  "",
		"var/backups/.keep":    "",
	} {
		testkit.Check(t, os.MkdirAll(filepath.Dir(filepath.Join(h.root, name)), 0o700))
		testkit.Check(t, os.WriteFile(filepath.Join(h.root, name), []byte(text), 0o700))
	}
	testkit.Check(t, os.Symlink(server, filepath.Join(h.root, "bin/redis-server")))
	h.env = append(os.Environ(), "PATH="+h.root+"/bin:"+os.Getenv("PATH"), "KELPIE_REDIS="+h.url())
	return h
}

// usersTurnedOn returns deploy/users.acl with these users turned on. They keep the passwords that the manual shows.
func usersTurnedOn(names ...string) string {
	users := string(testkit.Must(os.ReadFile("../../deploy/users.acl")))
	for _, name := range names {
		users = strings.Replace(users, "user "+name+" off ", "user "+name+" on ", 1)
	}
	return users
}

func (h *redisHost) url() string { return fmt.Sprint("redis://kelpie:PASSWORD@127.0.0.1:", h.port) }

func (h *redisHost) remove() {
	text, _ := os.ReadFile(filepath.Join(h.root, "etc/redis/pid")) // missing if no server runs
	var pid int
	if _, err := fmt.Sscan(string(text), &pid); err == nil {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	_ = os.RemoveAll(h.root)
}

// blocksOf returns the code below a heading of a page.
func blocksOf(page, heading string) (all []string) {
	_, rest, _ := strings.Cut("\n"+page, "\n"+heading+"\n")
	section, _, _ := strings.Cut(rest, "\n##")
	for _, m := range regexp.MustCompile("(?ms)^```[a-z]*\n(.*?)^```$").FindAllStringSubmatch(section, -1) {
		all = append(all, m[1])
	}
	return all
}

func (h *redisHost) inRoot(text string) string {
	return strings.NewReplacer("/var/", h.root+"/var/", "/etc/", h.root+"/etc/").Replace(text)
}

func (h *redisHost) shell(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-ec", h.inRoot(hostCommands+script))
	cmd.Dir, cmd.Env, cmd.WaitDelay = h.root, h.env, time.Second
	return cmd
}

// run returns the output of a script, which must succeed.
func (h *redisHost) run(script string) string {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	out, err := h.shell(ctx, script).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s\n%v:\n%s", script, err, out)
	}
	return string(out)
}

func (h *redisHost) await(script, text string) {
	h.t.Helper()
	testkit.Eventually(h.t, script+" shows "+text, func() bool { return strings.Contains(h.run(script), text) })
}

// The steps run as the manual has them, beside a running node. Jobs with one attempt finish after
// the backup. After the restore they must wait until the operator resumes their queue.
func TestTheManualsBackupAndRestore(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	h := newRedisHost(t)
	var notified atomic.Bool
	chat := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "Redis has lost data") {
			notified.Store(true)
		}
	}))
	defer chat.Close()
	h.run(`systemctl start redis-server
		for i in 1 2 3; do kelpie enqueue -k charge --max-attempts 1; done
		kelpie enqueue -q later -k charge --delay 1h
		kelpie enqueue -q kelpie.notify -k kelpie.notify '{}'
		kelpie schedules set nightly --cron @yearly -q later -k charge
		echo 'echo run >>ledger' >charge; touch ledger`)
	page := manual.Read(t, "docs/operate/backup.md").Text
	h.run(blocksOf(page, "## Back up")[0])
	node := h.shell(t.Context(), "exec kelpie node --gossip off --command 'charge=sh charge' --notify "+chat.URL+" 2>node.log")
	testkit.Check(t, node.Start())
	defer func() { _ = node.Process.Kill(); _ = node.Wait() }()
	h.await("kelpie queues default --json", `"completed":3`)

	restore := blocksOf(page, "## Restore")
	h.run(restore[0])
	testkit.Eventually(t, "the loss is notified", notified.Load)
	h.run(`grep '"level":"error".*Redis has lost data' node.log
		kelpie top | grep 'Redis has lost data'
		kelpie doctor --gossip off | grep 'Redis has lost data'
		systemctl stop redis-server; rm /var/lib/redis/dump.rdb; systemctl start redis-server # the AOF has all
		kelpie queues default --json | grep '"waiting":3.*"paused":true'
		kelpie queues later --json | grep '"delayed":1.*"paused":true'
		kelpie schedules show nightly
		test "$(grep -c run ledger)" = 3`)

	h.run(restore[1])
	h.await("grep -c run ledger", "6")
	if top := h.run("kelpie top"); strings.Contains(top, "lost data") || !strings.Contains(top, "(1 silenced)") {
		t.Errorf("after the silence:\n%s", top)
	}
}
