package machine

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// systemd starts the Sentinel through runSentinel, which checks that it may start, and then replaces itself with
// the Sentinel. The hard case is a machine without a usable sentinel.conf, because it is new or the file is
// damaged. A Sentinel that started at once with a fresh file could win an election without knowing any replica to
// promote. So it starts only after this machine's Redis has the data, and takes the address of the master from that
// Redis.

// runSentinel is the command of the unit kelpie-sentinel.
func (h *host) runSentinel(ctx context.Context) error {
	if err := h.awaitAddress(ctx); err != nil {
		return err
	}
	if err := h.awaitSentinelConf(ctx); err != nil {
		return err
	}
	if err := h.awaitAdmission(ctx); err != nil {
		return err
	}
	if err := errors.Join(h.setSentinelLogin(), h.forgetReplaced()); err != nil {
		return err
	}
	return become(os.Environ(), "redis-server", h.sentinelConf(), "--sentinel")
}

// awaitSentinelConf returns at once if sentinel.conf is undamaged. Otherwise it waits until this machine's Redis is
// a master or a linked replica, and writes the file anew.
func (h *host) awaitSentinelConf(ctx context.Context) error {
	own := h.link(h.self, redisPort, askTimeout)
	defer own.close()
	for !h.hasSentinelConf() {
		h.say("the Sentinel has no settings; waiting until Redis on this machine has the data")
		switch info := own.info(ctx); {
		case info.isMaster():
			return h.writeSentinelConf(h.self)
		case info.isLinked():
			return h.writeSentinelConf(info["master_host"])
		case !sleep(ctx, tick):
			return ctx.Err()
		}
	}
	return nil
}

// copySentinel writes a missing sentinel.conf with the master that another Sentinel names. That helps when a second
// machine is gone for good, so that awaitSentinelConf would wait forever. Only an operator may decide to do it,
// because this Sentinel then counts as a second, independent vote for that master, although it has only copied the
// first.
func (h *host) copySentinel(ctx context.Context) error {
	if h.hasSentinelConf() {
		return errors.New("the Sentinel has its settings, so nothing was changed")
	}
	all := h.links(sentinelPort, askTimeout)
	defer all.close()
	survey := h.askSentinels(ctx, all, nil)
	known, _ := survey.highest()
	if known.master == "" {
		return errors.New("no other Sentinel answers")
	}
	text := h.newSentinelConf(known.master)
	for _, address := range h.all {
		if address != known.master {
			text += fmt.Sprintf("sentinel known-replica %s %s %s\n", masterName, address, redisPort)
		}
		// Calls are confirmed only if both Sentinels know the third as down, so it is listed with a made-up id. If
		// it comes back, its first message corrects the id.
		if address != h.self && survey.views[address].master == "" {
			text += fmt.Sprintf("sentinel known-sentinel %s %s %s %040d\n", masterName, address, sentinelPort, 0)
		}
	}
	if err := h.writeConf(h.sentinelConf(), text); err != nil || health.Root() != "" {
		return err
	}
	return giveToRedis(h.data)
}
