package machine

import (
	"context"
	"slices"
	"strings"
)

// "kelpie machines apply --replace" gives the place of a lost machine to a new machine with another address. Two
// things remain to be done when a Sentinel starts. If the old machine boots again after all, its Sentinel must stay
// off. The old machine recognizes its situation because both other machines refuse its password, which the
// replacement has changed. And the Sentinels of the remaining machines must forget the old address, which a
// Sentinel never does by itself.

// isShutOut reports whether both other Sentinels refuse this machine's login, as they do after it was replaced.
func (s survey) isShutOut(others []string) bool {
	return s.views[others[0]].refuses && s.views[others[1]].refuses
}

// awaitAdmission keeps the Sentinel of a replaced machine from starting. A program that still has the old addresses
// would count that Sentinel as one of the three, and could miss a failover that the new machine's Sentinel leads.
func (h *host) awaitAdmission(ctx context.Context) error {
	others := h.links(sentinelPort, admissionTimeout)
	defer others.close()
	delete(others, h.self)
	for h.askSentinels(ctx, others, nil).isShutOut(h.others) {
		h.say("both other machines refuse this one, so its Sentinel does not start; if it was replaced, wipe it")
		if !sleep(ctx, 10*tick) {
			return ctx.Err()
		}
	}
	return nil
}

// withoutReplaced returns the text of a sentinel.conf without the Sentinels and replicas that are not among the
// three machines. It changes nothing until the Sentinel knows both other machines, because until then calls are
// confirmed only if two Sentinels see the same third Sentinel as down.
//
// The file is edited because the commands do too much: SENTINEL RESET would also forget the living machines, and
// SENTINEL REMOVE the epoch.
func (h *host) withoutReplaced(conf string) string {
	for _, other := range h.others {
		if !strings.Contains(conf, "sentinel known-sentinel "+masterName+" "+other+" ") {
			return conf
		}
	}
	return strings.Join(slices.DeleteFunc(strings.Split(conf, "\n"), func(line string) bool {
		words := strings.Fields(line)
		return strings.HasPrefix(line, "sentinel known-") && len(words) > 3 && !slices.Contains(h.all, words[3])
	}), "\n")
}

func (h *host) forgetReplaced() error {
	conf := readText(h.sentinelConf())
	if kept := h.withoutReplaced(conf); kept != conf {
		h.say("its Sentinel forgets a machine that was replaced")
		return writeFile(h.sentinelConf(), kept+"\n")
	}
	return nil
}
