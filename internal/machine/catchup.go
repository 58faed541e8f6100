package machine

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A replica with a slower disk than its master can fall ever further behind. It syncs its file after each read from
// the master, and with TLS a read returns only one TLS record. The master sends a small record for each of its own
// syncs, so the replica must sync as often as the master does.
//
// The keeper of such a replica therefore closes its link to the master. The replica reconnects, and the master
// sends the missing writes again from its backlog, now in full records of 16 KB, which take far fewer syncs.
//
// CLIENT PAUSE would also help disks that are slower still, but it can lose confirmed writes: see
// test/model/failover.pml.
const (
	lagLimit    = 300 * time.Millisecond // a replica that is this far behind is lagging
	fullRecords = 1 << 20                // bytes; a replica that applies this much within lagLimit gets full records already
)

// position is a position in the replication stream.
type position struct {
	history string // the replication id
	offset  int64
}

func (p position) isAfter(other position) bool {
	return p.history == other.history && p.offset > other.offset
}

// progress holds the positions of the three servers at one moment.
type progress struct {
	master, own position
	other       int64 // the offset of the other replica, or 0 if the master does not feed it
	backlog     int64 // bytes that the master keeps for a replica that reconnects
}

// progressOf reads the INFO of this replica and of its master. It is zero unless the two are linked.
func progressOf(self string, own, master fields) progress {
	p := progress{backlog: master.number("repl_backlog_size")}
	for i := range master.number("connected_slaves") {
		switch replica := splitFields(master[fmt.Sprint("slave", i)], ",", "="); {
		case replica["port"] != redisPort || replica["state"] != "online":
		case replica["ip"] == self:
			p.master = position{master["master_replid"], master.number("master_repl_offset")}
		default:
			p.other = replica.number("offset")
		}
	}
	if !own.isLinked() || !master.isMaster() || p.master.history == "" {
		return progress{}
	}
	p.own = position{own["master_replid"], own.number("slave_repl_offset")}
	return p
}

// closesLink decides whether to close the link, from two measurements that are lagLimit apart. closed is the
// master's position when the link was last closed: up to there, the replica gets full records already.
func closesLink(before, now progress, closed position) bool {
	lags := before.master.isAfter(now.own) && now.master.isAfter(now.own)
	hasFullRecords := closed.isAfter(now.own) || now.own.offset-before.own.offset >= fullRecords
	// If the other replica is as slow, calls wait for both, which limits the lag.
	otherIsAsSlow := now.other > before.other && now.other < before.master.offset
	fitsBacklog := now.master.offset-now.own.offset <= now.backlog/2 // otherwise the reconnect may need a full copy
	return lags && !hasFullRecords && !otherIsAsSlow && fitsBacklog
}

// watchLag closes the link of this replica whenever that lets it catch up.
func (k *keeper) watchLag(ctx context.Context) {
	servers := k.links(redisPort, askTimeout)
	defer servers.close()
	ask := func(address string) fields { return infoOf(servers[address].ask(ctx, "info", "replication")) }
	var before progress
	var closed position
	for sleep(ctx, lagLimit) {
		var now progress
		if master := k.latest().own["master_host"]; slices.Contains(k.others, master) {
			own := ask(k.self)
			now = progressOf(k.self, own, ask(master))
		}
		if closesLink(before, now, closed) {
			closed = now.master
			k.report("close the link to the master", servers[k.self].ask(ctx, "client", "kill", "type", "master").Err())
			k.locked(func() { k.catchUps = append(k.catchUps[max(0, len(k.catchUps)-int(window/lagLimit)):], uptime()) })
		}
		before = now
	}
}
