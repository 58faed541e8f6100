package hosts

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// procedures follows docs/operate/machines.md under load.
func (t *three) procedures(ctx context.Context) {
	t.moveFromOneRedis(ctx)
	t.follow(ctx, "Check that the cluster is ready for a failover", 0)

	began, old := time.Now(), t.nodes[0].sh(ctx, "cat /etc/credstore/kelpie.redis")
	t.follow(ctx, "Change all secrets", 0)
	t.reconnect(ctx)
	t.follow(ctx, "Change all secrets", 1)
	hosts := t.whole(ctx)
	t.refuses(ctx, "the old address after the rotation", `ssh vm1 "kelpie queues --redis '`+old+`'"`, "authority")
	t.info("longest pause of work", round(t.calls.longestPause(began)))
	t.none("jobs that the rotation made run twice", t.calls.repeated(began))

	powerOff(ctx, hosts[1]) // so that its copy is older
	t.waitForWork(ctx)
	powerOff(ctx, hosts[0], hosts[2])
	powerOn(ctx, hosts[1:]...)
	await(ctx, "advice to choose the newer copy", time.Minute, time.Second, func() bool {
		for _, m := range t.status(ctx, hosts[1]) {
			if m.Address == hosts[0].ip && strings.Contains(m.Troubles[0].Advice, "make "+hosts[2].name+" the master: it has the newest copy") {
				t.obey(ctx, m.Troubles[0])
				return true
			}
		}
		return false
	})
	t.waitForWork(ctx)
	t.destroy(ctx, hosts[0])
	t.follow(ctx, "Replace a machine", 0)
	hosts = t.whole(ctx)
	t.nothingLost(ctx)

	t.follow(ctx, "Give Redis more memory", 0)
	t.destroy(ctx, hosts[:2]...)
	t.refuses(ctx, "a replica as the only copy", "kelpie machines apply --yes", "has the only copy")
	t.follow(ctx, "Two machines are lost", 0)
	t.eachHasParked(ctx, "100")
	limit := hosts[0].sh(ctx, "/usr/share/kelpie/kelpie-redis cli config get maxmemory | tail -n 1")
	t.holds("a new machine gets the chosen maxmemory", limit == fmt.Sprint(4<<30), limit)
	t.backUpAndRestore(ctx)
}

// moveFromOneRedis moves while a forgotten producer keeps using the old Redis.
func (t *three) moveFromOneRedis(ctx context.Context) {
	t.startRedis(ctx)
	t.install(ctx)
	t.park(ctx, 100)
	t.stopLoad = inBackground(ctx, t.load.run)
	t.waitForWork(ctx)
	t.refuses(ctx, "the nodes of another Redis", installThree, "has a node of another Redis")
	t.refuses(ctx, "a move from a host without Redis", "kelpie machines apply --yes --move-from vm1", "it has no Redis of the unit")
	t.follow(ctx, "Move here from one Redis", 0)
	t.reconnect(ctx)
	t.whole(ctx)
	t.eachHasParked(ctx, "100")
}

func (t *three) backUpAndRestore(ctx context.Context) {
	check(t.client.Pause(ctx, "parked"))
	t.masterNow(ctx).sh(ctx, "/usr/share/kelpie/kelpie-redis cli config set repl-diskless-sync-delay 11") // so that each Sentinel sees the backup
	t.follow(ctx, "Back up", 0)
	t.follow(ctx, "Check that the cluster is ready for a failover", 0)
	for _, err := range t.client.Purge(ctx, "parked") {
		check(err)
	}
	said := t.follow(ctx, "Restore a backup", 0, "kelpie.rdb", "kelpie.rdb 2>&1")
	counts := regexp.MustCompile(`(?m)^parked .* 100 `).FindAllString(said, -1)
	t.holds("it counts the jobs, and pauses them", len(counts) == 1 && must(t.client.Queue(ctx, queueName)).Paused, "")
	t.follow(ctx, "Restore a backup", 1)
	t.holds("a queue that was paused stays so", must(t.client.Queue(ctx, "parked")).Paused, "")
	t.stopLoad = inBackground(ctx, t.load.run)
	master := t.whole(ctx)[0]
	powerOff(ctx, master)
	powerOn(ctx, master)
	t.whole(ctx)
	t.eachHasParked(ctx, "100")
	limit := must(store.Of(t.client).Server(ctx)).MaxBytes
	t.holds("maxmemory outlasts a restore and a failover", limit == 4<<30, fmt.Sprint(limit))
}

func (t *three) masterNow(ctx context.Context) *host {
	check(t.rdb.Exists(ctx, "kelpie:none").Err())
	return t.nodes[slices.IndexFunc(t.nodes, func(h *host) bool { return h.ip+":6379" == store.Of(t.client).Sentinel.Master() })]
}
