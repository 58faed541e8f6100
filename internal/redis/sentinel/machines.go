package sentinel

import (
	"net"
	"slices"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // "" is no machine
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
			// A server that no Sentinel names cannot be asked. Its Sentinel stands for the machine.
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

// facts prefers those of this machine's keeper, then the master's, and then a replica's last copy.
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

// LacksOfMachines names the troubles that keep the reserve from being whole.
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

// OtherLacks returns the lacks that are no trouble of one machine.
func (r *Reserve) OtherLacks() []string { return r.Lacks[len(r.LacksOfMachines()):] }
