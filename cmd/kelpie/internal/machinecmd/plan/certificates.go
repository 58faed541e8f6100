package plan

import (
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// isDown reports that all three machines have data, and none answers as the master.
func (all Hosts) isDown() bool {
	return len(all.Servers().where(Host.hasCopy)) == Servers && !slices.ContainsFunc(all.Servers(), func(h Host) bool { return h.IsMaster })
}

func (h Host) hasBadCertificate() bool {
	return h.IsConfigured && (h.HasBadRedisCert || h.HasBadNodeCert)
}

// HaveBadCertificates reports that apply renews certificates, which may change the variables of applications.
func (all Hosts) HaveBadCertificates() bool { return slices.ContainsFunc(all, Host.hasBadCertificate) }

// renewCertificates waits for no reserve, since a bad certificate keeps that from being whole.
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
	// The source comes first, so that all get the same renewed authorities.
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
