package machine

import (
	"context"
	"os"
	"strings"
	"time"
)

// The Sentinels notice a dead master only after 3 seconds of silence. But when the master's process ends on a
// machine that is still up, that machine knows at once. systemd then runs afterServer, which asks a Sentinel for a
// failover right away, and so shortens the pause in work.
//
// A forced failover may choose a replica that lags, and lose confirmed writes. So it is requested only if both
// replicas have exactly the same data.

// afterServer is run by systemd when Redis has ended, for whatever reason.
func (h *host) afterServer(ctx context.Context) error {
	h.noteEnd(os.Getenv("EXIT_CODE"), os.Getenv("EXIT_STATUS"))
	if h.wasMaster() {
		h.hurryElection(ctx)
	}
	return nil
}

// hurryElection asks another machine's Sentinel for a failover, if that is safe. If it does nothing, the Sentinels
// hold their usual election.
func (h *host) hurryElection(ctx context.Context) {
	const timeout, looks = 300 * time.Millisecond, 10
	first, second := h.link(h.others[0], redisPort, timeout), h.link(h.others[1], redisPort, timeout)
	defer first.close()
	defer second.close()
	replicas := askServers(ctx, first, second)
	for i := 1; i < looks && (replicas[0].isLinked() || replicas[1].isLinked()) && sleep(ctx, 20*time.Millisecond); i++ {
		replicas = askServers(ctx, first, second)
	}
	if !eitherMayWin(h.self, replicas) {
		return
	}
	all := h.links(sentinelPort, askTimeout)
	defer all.close()
	all[h.self].timeout = timeout // it may be stopping too
	s := h.askSentinels(ctx, all, nil)
	if !nobodyHasBegun(h.self, s.views[h.others[0]], s.views[h.others[1]]) {
		return
	}
	for _, address := range h.others {
		err := all[address].ask(ctx, "sentinel", "failover", masterName).Err()
		if err == nil {
			h.say("has asked the Sentinel of %s for a failover", address)
		}
		// After NOGOODSLAVE try the other Sentinel, because each reads the priorities only every 10 s.
		if err == nil || !strings.HasPrefix(err.Error(), "NOGOODSLAVE") {
			return
		}
	}
}

// eitherMayWin reports whether both replicas are electable, have the same data, and have lost their link so that
// they get no more. That is needed because a forced failover does not wait for current offsets.
func eitherMayWin(self string, replicas []fields) bool {
	for _, r := range replicas {
		if r["master_host"] != self || r.isLinked() || !r.isElectable() {
			return false
		}
	}
	return replicas[0]["slave_repl_offset"] == replicas[1]["slave_repl_offset"]
}

// nobodyHasBegun reports whether the Sentinels still take this machine for a healthy master, so that no failover is
// under way.
func nobodyHasBegun(self string, views ...view) bool {
	for _, v := range views {
		if v.master != self || strings.Contains(v.flags, "down") || strings.Contains(v.flags, "failover") {
			return false
		}
	}
	return true
}
