package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// MovesToTLS reports that --tls has an installation to move, or a move to continue.
func (all Hosts) MovesToTLS() bool {
	installed := all.Servers().where(func(h Host) bool { return h.Installed != "" })
	return kindOf(all.changeID()) == moveToTLS || len(installed.where(func(h Host) bool { return !h.IsSecure })) > 0
}

// MoveToTLS returns the plan that encrypts a running installation. Afterwards the nodes also serve
// plain HTTP, until it finishes.
func MoveToTLS(all Hosts, finishes bool, fresh Fresh) (Plan, error) {
	c, err := newChange(all, moveToTLS, finishes, fresh)
	if err != nil {
		return Plan{}, err
	}
	if finishes {
		c.finishTLS()
		return *c.Plan, nil
	}
	if !c.servers.havePassed(c.id, "switching") {
		c.Question = "This restarts the nodes in turn, and moves Redis to TLS. Nothing turns TLS off again. " +
			"Go programs that use Redis then need the new KELPIE_REDIS at once, since they cannot connect again. " +
			"Connected now: " + cmp.Or(all.programs(), "none") + ". " + all.otherNodes("need that address too") + "Move to TLS?"
	}
	if !c.isBegun() {
		c.add(c.awaitWhole())
		for _, h := range c.servers {
			c.add(h.step("use TLS", scripts.CheckTLS).as(Wait).quiet())
		}
	}
	if c.isSwitching() {
		c.switchRedis()
	}
	c.shareSecrets("the certificates and the user peer")
	c.add(c.source().AwaitReserve().quiet()) // it is not whole while only some have that user
	c.setNodes("let the node speak TLS too", "begin")
	if !c.isSwitching() {
		c.jointStage("switching", c.source().AwaitReserve()) // the jobs may have taken long
		c.switchRedis()
	}
	c.add(c.source().AwaitReserve())
	addresses := []string{scripts.CloseConnections}
	for _, h := range all {
		addresses = append(addresses, h.Address())
	}
	for _, h := range c.servers {
		c.stage(h, "reconnected", h.step("close the plain connections of the hosts", addresses...), h.AwaitReserve())
	}
	for _, h := range all { // Go programs copy that address
		c.stage(h, "strict", h.step("allow only TLS in the address of Redis", scripts.Secrets, "end-move").quiet())
	}
	c.add(all.updateAgents()...)
	c.jointStage(handedOver)
	c.add(c.source().printVariables("https"))
	return *c.Plan, nil
}

// isSwitching reports that an earlier run may have stopped the Sentinels.
func (c *change) isSwitching() bool { return c.servers.havePassed(c.id, "switching") }

// switchRedis needs no master, so it also heals machines that a power cut has left half plain. A Sentinel
// speaks TLS to all or to none, so none runs meanwhile. After a failure the only way is forward.
func (c *change) switchRedis() {
	var p Plan
	forward := slices.Concat(c.servers.each("switch Redis to TLS", scripts.SwitchToTLS), c.servers.each("start the Sentinel", scripts.StartUnits, "kelpie-sentinel"))
	p.addWithUndo(forward, append(c.servers.each("stop the Sentinel", scripts.StopUnits, "kelpie-sentinel"), forward...)...)
	c.jointStage("switched", p.Steps...)
}

func (c *change) finishTLS() {
	var plain []string
	for _, h := range c.servers {
		plain = append(plain, h.PlainTokens...)
	}
	if slices.Sort(plain); len(plain) > 0 {
		c.Question = "These tokens have arrived in clear within the last 5 minutes, and their programs will be refused: " +
			strings.Join(slices.Compact(plain), ", ") + ". Turn plain HTTP off?"
	}
	c.add(c.awaitWhole())
	c.jointStage(finishing)
	c.setNodes("let the node speak TLS too", "begin") // on hosts that the first run has not named
	c.add(c.all.updateAgents()...)
	c.setNodes("let the node speak only TLS", "finish")
	for _, h := range c.servers {
		c.stage(h, "closed", h.step("close the last plain connections", scripts.LogOut, "kelpie", "enqueue"))
	}
	c.end("https")
}
