package sentinel

import (
	"net"
	"slices"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// An inspection finds Redis servers and Sentinels, but an operator repairs machines. In the setup with three
// machines, each machine runs one server, one Sentinel, and a keeper that publishes facts about the machine, such
// as its free disk space. This file groups the instances by their IP address, adds the keepers' facts, and passes
// them to package health, which says what is wrong with each machine.

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // an invalid address gives "", which matches no machine
	return host
}

// machines returns a row for each machine. It returns nil unless the Sentinels have three different
// IP addresses, and the master is on one of them.
func (in inspection) machines(instances []Instance) []health.Machine {
	var all []health.Seen
	find := func(host string) int {
		return slices.IndexFunc(all, func(m health.Seen) bool { return m.Address == host })
	}
	for _, i := range instances {
		if host := hostOf(i.Addr); i.Role == "sentinel" && net.ParseIP(host) != nil && find(host) < 0 {
			// A server that no Sentinel names cannot be asked. If the machine's Sentinel is silent, the server is
			// taken to be silent too.
			unknown := symptom(health.Stopped, "is not known to a Sentinel")
			if i.symptom.Cause == health.Silent {
				unknown = i.symptom
			}
			all = append(all, health.Seen{Facts: health.Facts{Address: host, Gone: true}, Sentinel: i.symptom, Redis: unknown})
		}
	}
	if len(all) != Machines {
		return nil
	}
	for _, f := range in.facts(instances, find) {
		if at := find(f.Address); at >= 0 {
			all[at].Facts = f
		}
	}
	for _, i := range instances {
		switch at := find(hostOf(i.Addr)); {
		case i.Role == "master" && at < 0:
			return nil
		case i.Role != "sentinel" && at >= 0:
			all[at].IsMaster, all[at].Redis = i.Role == "master", i.symptom
			if server := in.servers[i.Addr]; server != nil {
				all[at].Ahead = server.ahead
			}
		}
	}
	return health.Diagnose(all)
}

// facts returns the keepers' facts from the freshest source: the file of this machine's keeper, or else the master,
// or else the last copy that a replica has.
func (in inspection) facts(instances []Instance, find func(host string) int) []health.Facts {
	if len(in.local) > 0 && find(in.local[0].Address) >= 0 {
		return in.local
	}
	for _, i := range instances {
		if server := in.servers[i.Addr]; server != nil && server.facts != nil {
			return server.facts
		}
	}
	return nil
}

// LacksOfMachines describes the troubles of single machines that keep the reserve from being ready for a failover.
func (r *Reserve) LacksOfMachines() (lacks []string) {
	for _, m := range r.Machines {
		for _, t := range m.Troubles {
			if t.Level == health.Blocks {
				lacks = append(lacks, m.Describe(t))
			}
		}
	}
	return lacks
}

func (r *Reserve) hasMachineFor(i Instance) bool {
	return slices.ContainsFunc(r.Machines, func(m health.Machine) bool { return m.Address == hostOf(i.Addr) })
}

// OtherLacks returns the entries of r.Lacks that do not belong to a single machine.
func (r *Reserve) OtherLacks() []string { return r.Lacks[len(r.LacksOfMachines()):] }
