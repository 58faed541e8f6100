package plan

import (
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// A damaged or expired certificate cuts a Redis or a node off from those who connect to it. "kelpie machines apply"
// repairs that: it takes the certificate authorities from a machine on which they are intact, and issues new
// certificates for the affected hosts. If the authorities themselves have expired, they are renewed too, and
// applications then need new variables.

// isDown reports whether all three machines have data, but none of them answers as the master.
func (all Hosts) isDown() bool {
	return len(all.Servers().where(Host.hasCopy)) == Servers && !slices.ContainsFunc(all.Servers(), func(h Host) bool { return h.IsMaster })
}

func (h Host) hasBadCertificate() bool {
	return h.IsConfigured && (h.HasBadRedisCert || h.HasBadNodeCert)
}

// HaveBadCertificates reports whether some host has a damaged or expired certificate. Apply then renews it, which
// may change the variables that applications need.
func (all Hosts) HaveBadCertificates() bool { return slices.ContainsFunc(all, Host.hasBadCertificate) }

// renewCertificates adds the steps that replace bad certificates. Unlike other restarts, these do not wait until
// the replicas and Sentinels are ready, because a bad certificate keeps them from getting ready.
func (s *applyPlanner) renewCertificates() error {
	all := s.all
	due, sources := all.where(Host.hasBadCertificate), all.where(func(h Host) bool { return h.HasAuthorities })
	if len(due) == 0 {
		return nil
	}
	if len(sources) == 0 {
		s.plan.warn(`%s: a certificate is not valid, and no machine has whole authorities to issue one. "kelpie machines rotate" makes new ones`, due.names())
		return nil
	}
	source := slices.Concat(sources.where(func(h Host) bool { return !h.HasBadRedisCert }), sources)[0]
	if len(due.where(func(h Host) bool { return h.HasBadRedisCert })) == Servers {
		s.plan.warn("if the authorities have expired, applications need the variables that this prints")
	}
	// The source comes first, because it may renew the authorities, and all other hosts must get the same renewed
	// ones.
	for _, h := range slices.Concat(Hosts{source}, all.where(func(h Host) bool { return h.Name != source.Name })) {
		if h.IsConfigured && h.HasBadRedisCert {
			s.plan.add(h.step("renew the certificates of Redis, and restart the Sentinel", scripts.RenewCertificates).reading(source.output(scripts.Secrets, "authorities")))
		}
	}
	for _, h := range due.where(func(h Host) bool { return h.HasBadNodeCert }) {
		s.plan.add(h.step("renew the certificates of the node", scripts.RenewNodeCertificates).reading(source.output(scripts.Secrets, "for-node", h.Address())))
		if len(h.Nodes) > 0 {
			s.plan.add(h.afterJobs(scripts.TryDrain, "restart it", h.onUnits(scripts.RestartUnits)))
		}
	}
	return nil
}
