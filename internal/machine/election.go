package machine

import (
	"context"
	"os"
	"strings"
	"time"
)

// afterServer runs when Redis has ended, for whatever reason.
func (h *host) afterServer(ctx context.Context) error {
	h.noteEnd(os.Getenv("EXIT_CODE"), os.Getenv("EXIT_STATUS"))
	if h.wasMaster() {
		h.hurryElection(ctx)
	}
	return nil
}

// hurryElection spares the 3 s that the Sentinels need to miss a master. If it does nothing, the
// usual election follows.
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
		if err == nil || !strings.HasPrefix(err.Error(), "NOGOODSLAVE") { // a Sentinel reads the priorities only every 10 s
			return
		}
	}
}

// eitherMayWin reports that both replicas have the same data, and get no more. A forced failover
// does not wait for current offsets, so it could choose one that lags.
func eitherMayWin(self string, replicas []fields) bool {
	for _, r := range replicas {
		if r["master_host"] != self || r.isLinked() || !r.isElectable() {
			return false
		}
	}
	return replicas[0]["slave_repl_offset"] == replicas[1]["slave_repl_offset"]
}

func nobodyHasBegun(self string, views ...view) bool {
	for _, v := range views {
		if v.master != self || strings.Contains(v.flags, "down") || strings.Contains(v.flags, "failover") {
			return false
		}
	}
	return true
}
