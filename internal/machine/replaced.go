package machine

import (
	"context"
	"slices"
	"strings"
)

// isShutOut reports that both other Sentinels refuse this machine, as they do after it was replaced.
func (s survey) isShutOut(others []string) bool {
	return s.views[others[0]].refuses && s.views[others[1]].refuses
}

// awaitAdmission keeps the Sentinel of a replaced machine from starting. A program with the old
// addresses would take it for the third witness, and miss a failover that its successor leads.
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

// withoutReplaced returns a sentinel.conf without machines that are none of the three. It keeps them
// until it knows both other machines: before that, replies are confirmed because two Sentinels see
// the same third as down. SENTINEL RESET would also forget the living ones, and REMOVE the epoch.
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
