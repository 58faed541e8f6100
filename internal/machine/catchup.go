package machine

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A replica syncs after each read from its master, and with TLS a read takes one record. The master makes a
// record for each of its own syncs, so a replica with a slower disk falls ever further behind. If its link is
// closed, the master sends the rest again from its backlog, in full records of 16 KB.
//
// CLIENT PAUSE would help slower disks too, but can lose confirmed writes: see test/model/failover.pml.
const (
	lagLimit    = 300 * time.Millisecond
	fullRecords = 1 << 20 // bytes; a replica that applies so much within lagLimit has full records already
)

// position is a place in the stream of replication.
type position struct {
	history string // the replication id
	offset  int64
}

func (p position) isAfter(other position) bool {
	return p.history == other.history && p.offset > other.offset
}

// progress is how far the servers have come at one moment.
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

// closesLink compares two looks that are lagLimit apart. closed is where the master was at the last closing.
func closesLink(before, now progress, closed position) bool {
	lags := before.master.isAfter(now.own) && now.master.isAfter(now.own)
	hasFullRecords := closed.isAfter(now.own) || now.own.offset-before.own.offset >= fullRecords
	otherIsAsSlow := now.other > before.other && now.other < before.master.offset // then calls wait for both, which bounds the lag
	fitsBacklog := now.master.offset-now.own.offset <= now.backlog/2              // else it may need a whole copy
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
