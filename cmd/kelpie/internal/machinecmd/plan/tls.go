package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// An installation without TLS can be moved to TLS while it works, in two runs. "kelpie machines apply --tls"
// creates the certificates, lets the nodes serve HTTPS beside plain HTTP, and switches Redis to TLS. The operator
// then gives the new variables to the applications. A second run with --finish turns plain HTTP off. change.go
// explains the stages with which an interrupted run continues.

// MovesToTLS reports whether --tls has anything to do: an installed machine lacks TLS, or a move to TLS is
// unfinished.
func (all Hosts) MovesToTLS() bool {
	installed := all.Servers().where(func(h Host) bool { return h.Installed != "" })
	return kindOf(all.changeID()) == moveToTLS || len(installed.where(func(h Host) bool { return !h.IsSecure })) > 0
}

// MoveToTLS returns the plan for the first run of a move to TLS or, if finishes is true, for the second run.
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
	// The machines do not count as ready while only some of them have the user peer.
	c.add(c.source().AwaitReserve().quiet())
	c.setNodes("let the node speak TLS too", "begin")
	if !c.isSwitching() {
		// Check again, because the nodes may have waited long for their jobs.
		c.jointStage("switching", c.source().AwaitReserve())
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
	for _, h := range all { // Go programs copy their address of Redis from these hosts
		c.stage(h, "strict", h.step("allow only TLS in the address of Redis", scripts.Secrets, "end-move").quiet())
	}
	c.add(all.updateAgents()...)
	c.jointStage(handedOver)
	c.add(c.source().printVariables("https"))
	return *c.Plan, nil
}

// isSwitching reports whether an earlier run has come as far as switchRedis, and so may have stopped the Sentinels.
func (c *change) isSwitching() bool { return c.servers.havePassed(c.id, "switching") }

// switchRedis switches all three Redis servers to TLS. A Sentinel uses TLS either for all servers or for none, so
// all Sentinels are stopped during the switch. If a step fails, the switch is tried again on all machines and the
// Sentinels are started, because there is no way back to plain connections.
//
// The steps need no master. So they also repair a cluster in which a power cut has left only some machines
// switched.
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
	c.setNodes("let the node speak TLS too", "begin") // for hosts that the first run left out
	c.add(c.all.updateAgents()...)
	c.setNodes("let the node speak only TLS", "finish")
	for _, h := range c.servers {
		c.stage(h, "closed", h.step("close the last plain connections", scripts.LogOut, "kelpie", "enqueue"))
	}
	c.end("https")
}
