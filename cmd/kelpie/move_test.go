package main

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

// move is an installation on the Redis of docs/production/one-redis.md, and an empty target with the same users.
// An application inserts rows all the time, and a schedule ticks each second.
type move struct {
	*redisHost
	sides  string // defines the commands old and new, which run kelpie on either side
	shop   *sql.DB
	rows   int
	finish func() // stops the application
	old    func() // stops the old node
}

// movedFile is the file of a node without its Redis. Each job appends a line to a file.
const movedFile = `gossip: "off"
outbox: sqlite://%s
command:
  row: [sh, -c, 'echo "$(cat)" >>rows']
  tick: [sh, -c, 'echo "$KELPIE_JOB_DUE_AT" >>ticks']
  slow: [sh, -c, 'echo "$KELPIE_JOB_ID" >>slow; until [ -e go ]; do sleep 0.1; done']
schedules:
  - {name: often, cron: "* * * * * *", kind: tick, missed: all}
  - {name: rare, cron: "0 0 29 2 *", kind: other}
`

func newMove(t *testing.T) *move {
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip(err)
	}
	t.Parallel()
	m := &move{redisHost: newRedisHost(t)}
	m.env = slices.DeleteFunc(m.env, func(e string) bool { return strings.HasPrefix(e, "KELPIE_REDIS=") })
	m.env = append(m.env, "KELPIE_CONFIG=old.yaml")
	return m
}

// start runs the old installation.
func (m *move) start(sides string) {
	m.sides = sides
	m.run("systemctl start redis-server; touch shop.db rows ticks slow")
	m.shop = testkit.Must(databases.Open("sqlite://" + filepath.Join(m.root, "shop.db"))).DB
	m.t.Cleanup(func() { _ = m.shop.Close() })
	m.old = m.startNode("old.yaml", "redis: "+m.url()+"\n")
	m.step("kelpie outbox schema sqlite | psql shop")
	m.startApplication("kelpie_outbox")
	m.awaitWork()
	m.step("old enqueue -q later -k row --delay 1h --id far; old queues pause later")
}

// newClusterMove also returns the code below a heading, with the addresses and the database of the test.
func newClusterMove(t *testing.T, heading string) (*move, []string) {
	m := newMove(t)
	page := strings.NewReplacer("10.0.0.5:6379", fmt.Sprint("127.0.0.1:", m.port), "10.0.1.1:6379", startClusterWithUsers(t), "schema postgres", "schema sqlite").
		Replace(manual.Read(t, "docs/operate/cluster-move.md").Text)
	m.start(blocksOf(page, "# Move to a Redis Cluster")[0])
	return m, blocksOf(page, heading)
}

// startClusterWithUsers returns the address of a server. The cluster has the users of users.acl.
func startClusterWithUsers(t *testing.T) string {
	servers := redistest.Cluster(t, redisserver.ClusterOptions{}).Servers()
	users := usersTurnedOn("admin", "kelpie-cluster")
	for _, s := range servers {
		rdb := redis.NewClient(&redis.Options{Addr: s.Addr()})
		for line := range strings.Lines(users) {
			args := []any{"acl", "setuser"}
			for _, word := range strings.Fields(line)[1:] {
				args = append(args, word)
			}
			testkit.Check(t, rdb.Do(t.Context(), args...).Err())
		}
		testkit.Check(t, rdb.Close())
	}
	return servers[0].Addr()
}

func (m *move) startApplication(table string) {
	var running sync.WaitGroup
	done := make(chan struct{})
	m.finish = sync.OnceFunc(func() { close(done); running.Wait() })
	m.t.Cleanup(m.finish)
	running.Go(func() {
		for {
			if _, err := m.shop.Exec(fmt.Sprintf("INSERT INTO %s (kind, payload) VALUES ('row', '%d')", table, m.rows)); err == nil {
				m.rows++ // else the file was locked
			}
			select {
			case <-done:
				return
			case <-time.After(80 * time.Millisecond):
			}
		}
	})
}

func (m *move) startNode(file, settings string) (stop func()) {
	testkit.Check(m.t, os.WriteFile(filepath.Join(m.root, file), fmt.Appendf([]byte(settings), movedFile, filepath.Join(m.root, "shop.db")), 0o600))
	node := m.shell(m.t.Context(), "exec kelpie node --config "+file+" 2>"+file+".log")
	testkit.Check(m.t, node.Start())
	stop = sync.OnceFunc(func() { _ = node.Process.Signal(syscall.SIGTERM); _ = node.Wait() }) // the files show what it has done
	m.t.Cleanup(stop)
	return stop
}

// script puts the definitions of the manual before some commands.
func (m *move) script(commands string) string {
	return "psql() { cat >sql; }; : >sql\n" + m.sides + commands
}

// step runs commands, and then the SQL that they have given to psql.
func (m *move) step(commands string) string {
	m.t.Helper()
	out := m.run(m.script(commands))
	if text := m.run("cat sql"); text != "" {
		testkit.Must(m.shop.Exec(text))
	}
	return out
}

func (m *move) lines(file string) []string {
	return strings.Fields(string(testkit.Must(os.ReadFile(filepath.Join(m.root, file)))))
}

// awaitWork waits for further rows and ticks.
func (m *move) awaitWork() {
	m.t.Helper()
	rows, ticks := len(m.lines("rows")), len(m.lines("ticks"))
	testkit.Eventually(m.t, "rows and ticks run", func() bool { return len(m.lines("rows")) > rows+10 && len(m.lines("ticks")) > ticks+1 })
}

// awaitEmpty waits until a table and the queue default of one side have no work left.
func (m *move) awaitEmpty(side string) {
	m.t.Helper()
	m.await("kelpie outbox status --json --config "+side+".yaml", `"pending":0`)
	m.await(m.script(side+` queues default --json | jq '.[0] | .waiting + .delayed + .active == 0'`), "true")
}

// wantEachOnce ends the work on the new side, and checks that each row and each tick has run once.
func (m *move) wantEachOnce() {
	m.t.Helper()
	m.awaitWork()
	m.finish()
	m.step("new schedules pause often")
	m.awaitEmpty("new")
	var rows, ticks []string
	for i := range m.rows {
		rows = append(rows, fmt.Sprint(i))
	}
	got := slices.Sorted(slices.Values(m.lines("ticks")))
	at := func(text string) time.Time { return testkit.Must(time.Parse(time.RFC3339, text)) }
	for i, tick := range got {
		if i > 0 && at(tick).Sub(at(got[i-1])) != time.Second {
			ticks = append(ticks, got[i-1]+" is followed by "+tick)
		}
	}
	if ticks != nil {
		m.t.Errorf("ticks are lost or doubled: %q", ticks)
	}
	if got := slices.Sorted(slices.Values(m.lines("rows"))); !slices.Equal(got, slices.Sorted(slices.Values(rows))) {
		m.t.Errorf("%d rows made these jobs: %v", m.rows, got)
	}
}

func TestTheManualsMoveWithoutAPause(t *testing.T) {
	testkit.NeedsCluster(t)
	m, steps := newClusterMove(t, "## Without a pause")
	m.step(steps[0])

	handover := m.shell(t.Context(), "exec >handover.log 2>&1\n"+m.script(steps[1]))
	testkit.Check(t, handover.Start())
	m.startNode("new.yaml", steps[2])
	if err := handover.Wait(); err != nil {
		t.Fatalf("%v:\n%s", err, m.run("cat handover.log new.yaml.log"))
	}
	m.step(steps[3] + `new queues later --json | grep '"paused":true'`)

	m.finish()
	m.startApplication("kelpie_outbox_2")
	m.awaitEmpty("old")
	m.step(steps[4])
	m.old()
	m.wantEachOnce()
}

func TestTheManualsMoveWithAPause(t *testing.T) {
	testkit.NeedsCluster(t)
	m, steps := newClusterMove(t, "## With a pause")
	m.step(steps[0])
	m.old()
	m.step(steps[1])
	m.startNode("new.yaml", "redis: "+m.step(`echo "$NEW"`))
	m.wantEachOnce()
	m.step("new jobs show far | grep delayed")
}

// Rows and ticks arrive all the time, and three jobs run when the nodes are drained.
func TestTheManualsMoveToAnotherRedis(t *testing.T) {
	testkit.Slow(t)
	m := newMove(t)
	target := newRedisHost(t)
	target.run("systemctl start redis-server")
	steps := blocksOf(strings.NewReplacer(
		"10.0.0.5 -p 6379", fmt.Sprint("127.0.0.1 -p ", m.port), "10.0.0.5 6379", fmt.Sprint("127.0.0.1 ", m.port),
		"10.0.0.7 -p 6379", fmt.Sprint("127.0.0.1 -p ", target.port), "10.0.0.7 6379", fmt.Sprint("127.0.0.1 ", target.port),
	).Replace(manual.Read(t, "docs/operate/move-redis.md").Text), "# Move to another Redis")
	m.start(fmt.Sprintf("old() { kelpie \"$@\" --redis %s; }\nnew() { kelpie \"$@\" --redis %s; }\n", m.url(), target.url()))
	m.run(steps[0] + steps[1])

	m.run("for id in a b c; do kelpie enqueue -k slow --id $id; done")
	m.await("wc -l <slow", "3")
	drain := m.shell(t.Context(), steps[0]+steps[2]+"test -e go")
	testkit.Check(t, drain.Start())
	m.await("kelpie nodes", "drain")
	m.run("touch go")
	testkit.Check(t, drain.Wait())
	m.run(steps[0] + steps[3])
	m.step("old enqueue -k row 2>&1 | grep replica")

	m.old()
	m.startNode("new.yaml", "redis: "+target.url()+"\n")
	m.run("systemctl stop redis-server")
	m.wantEachOnce()
	target.run("systemctl stop redis-server; systemctl start redis-server")
	m.step(`new jobs show far | grep delayed; new queues later --json | grep '"paused":true'`)
	if slow, log := m.lines("slow"), m.run("cat new.yaml.log"); len(slow) != 3 || strings.Contains(log, "lost data") {
		t.Errorf("three slow jobs ran as %v, and the new node logged:\n%s", slow, log)
	}
}
