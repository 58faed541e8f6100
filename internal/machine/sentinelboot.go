package machine

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// runSentinel starts a Sentinel without settings last. Started before, it would win elections without knowing a replica.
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

// awaitSentinelConf writes sentinel.conf once this machine's Redis has the data, unless there is a whole one.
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

// copySentinel gives a Sentinel without settings the master that the other Sentinels name. Only an operator may
// do that: the copy then counts as a second witness, although it has seen nothing.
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
		// Calls are confirmed only if both Sentinels know the third as down. Its first message corrects its id.
		if address != h.self && survey.views[address].master == "" {
			text += fmt.Sprintf("sentinel known-sentinel %s %s %s %040d\n", masterName, address, sentinelPort, 0)
		}
	}
	if err := h.writeConf(h.sentinelConf(), text); err != nil || health.Root() != "" {
		return err
	}
	return giveToRedis(h.data)
}
