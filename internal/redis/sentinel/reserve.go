package sentinel

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// This file judges whether Redis is ready for a failover, from what the servers and Sentinels report about
// themselves (inspect.go). Jobs keep running when a spare server stops, so the loss is easy to miss.
//
// For example, a set-up of three machines confirms replies: Kelpie waits for a replica before it trusts a reply
// of the master. If one of the two replicas stops, the Reserve is not "whole" any more, and Lacks says what is
// wrong.

// Reserve says whether a replica could replace the master now.
//
// If replies are confirmed, the reserve is whole (ready for a failover) only with exactly two replicas and
// three Sentinels, all without trouble. Other set-ups need one healthy replica, and enough Sentinels for an
// election.
type Reserve struct {
	Whole     bool       `json:"whole"`
	Confirmed bool       `json:"confirmed"` // replies are confirmed
	Lacks     []string   `json:"lacks"`     // why the reserve is not whole
	Instances []Instance `json:"instances"` // the master, the replicas, and the Sentinels of the address

	// Machines has a row for each of three machines with a server and a Sentinel. Other set-ups have none.
	Machines []health.Machine `json:"machines,omitempty"`
}

// Instance is a server or a Sentinel.
type Instance struct {
	Role    string `json:"role"` // master, replica or sentinel
	Addr    string `json:"address"`
	Trouble string `json:"trouble"` // such as "does not answer"; or ""

	symptom health.Symptom
}

func instance(role, addr string, s health.Symptom) Instance { return Instance{role, addr, s.Text, s} }

func (i Instance) String() string { return strings.TrimSpace(i.Role + " " + i.Addr + " " + i.Trouble) }

// Summary returns a line such as "master 10.0.0.1:6379, 2 of 2 replicas, 3 of 3 Sentinels".
func (r *Reserve) Summary() string {
	master := "no master"
	if len(r.Instances) > 0 && r.Instances[0].Role == "master" {
		master = r.Instances[0].String()
	}
	ready, replicas := r.count("replica")
	answering, sentinels := r.count("sentinel")
	return fmt.Sprintf("%s, %d of %d replicas, %d of %d Sentinels", master, ready, replicas, answering, sentinels)
}

// count returns how many instances with a role have no trouble, and how many there are in all.
func (r *Reserve) count(role string) (healthy, all int) {
	for _, i := range r.Instances {
		if i.Role == role {
			all++
			if i.Trouble == "" {
				healthy++
			}
		}
	}
	return healthy, all
}

const refusesLogin = "refuses the login"

// reserve builds the Reserve from the reports. It finds the master that the Sentinels name, lists each instance
// with its trouble, and applies the strict rule if replies are confirmed, and otherwise the lenient rule.
func (in inspection) reserve(confirmed bool) *Reserve {
	var answers []answer
	for _, s := range in.sentinels {
		answers = append(answers, answer{leadsTo: s.leadsTo})
	}
	r, master := &Reserve{Confirmed: confirmed, Lacks: []string{}}, chooseMaster(answers, "")
	if master != "" {
		r.Instances = append([]Instance{instance("master", master, in.masterTrouble(master, confirmed))}, in.replicas(master, confirmed)...)
	}
	for _, s := range in.sentinels {
		r.Instances = append(r.Instances, instance("sentinel", s.addr, s.trouble(master)))
	}
	if confirmed {
		r.Machines = in.machines(r.Instances)
		r.Lacks = append(r.Lacks, in.lacksOfThree(r)...)
	} else {
		r.Lacks = append(r.Lacks, in.lacksOfAny(r)...)
	}
	r.Whole = len(r.Lacks) == 0
	return r
}

// replicas lists the replicas that the master or a Sentinel knows, each with its trouble. Both sources are
// needed, because the master lists only the replicas that are connected to it.
func (in inspection) replicas(master string, confirmed bool) (all []Instance) {
	links := map[string]fields{} // what the master reports of each replica; nil if the master does not list it
	for addr := range in.servers {
		links[addr] = nil
	}
	delete(links, master)
	m := in.servers[master]
	for i := range number(m.info["connected_slaves"]) {
		// A running backup appears as a replica without a port.
		if link := parseFields(m.info[fmt.Sprint("slave", i)], ",", "="); number(link["port"]) > 0 {
			links[addrOf(link)] = link
		}
	}
	for _, addr := range slices.Sorted(maps.Keys(links)) {
		isUnlisted := m.err == nil && links[addr] == nil
		if !confirmed && isUnlisted && in.servers[addr].info["master_link_status"] == "up" {
			continue // the replica is connected, so the master lists it under a host name; do not count it twice
		}
		all = append(all, instance("replica", addr, replicaTrouble(in.servers[addr], m, links[addr], confirmed)))
	}
	return all
}

// reachable counts the instances in a Sentinel's list that the Sentinel regards as neither down nor
// disconnected.
func reachable(instances []fields) (n int) {
	for _, i := range instances {
		if !strings.Contains(i["flags"], "s_down") && !strings.Contains(i["flags"], "disconnected") {
			n++
		}
	}
	return n
}

// lacksOfThree lists what keeps a set-up of three machines, each with a server and a Sentinel, from being ready
// for a failover. It first checks the machines and instances themselves. Only if they have no trouble does it
// check how each Sentinel sees the others, because one stopped instance would otherwise be reported several
// times.
func (in inspection) lacksOfThree(r *Reserve) (lacks []string) {
	lacks = r.LacksOfMachines()
	namesMachines := lacks != nil
	for _, i := range r.Instances {
		if i.Trouble == "" {
			continue
		}
		isReportedWithMachine := namesMachines && r.hasMachineFor(i)
		if !isReportedWithMachine {
			lacks = append(lacks, i.String())
		}
	}
	const others = Machines - 1
	if _, replicas := r.count("replica"); replicas != others && len(in.servers) > 0 {
		lacks = append(lacks, fmt.Sprintf("the number of replicas is %d, and must be 2", replicas))
	}
	if lacks != nil {
		return lacks
	}
	addrByID := map[string]string{}
	for _, s := range in.sentinels {
		id, trouble := cmp.Or(s.info["run_id"], s.addr), ""
		switch {
		case addrByID[id] != "":
			trouble = "is the same as " + addrByID[id]
		case strings.Contains(s.master["flags"], "failover_in_progress"):
			trouble = "leads a failover"
		case s.master["flags"] != "master":
			trouble = "does not reach the master"
		case reachable(s.replicas) < others:
			trouble = "does not reach both replicas"
		case reachable(s.peers) < others:
			trouble = "does not reach both other Sentinels"
		case len(s.peers) > others:
			trouble = "knows more than three Sentinels"
		}
		addrByID[id] = s.addr
		if trouble != "" {
			lacks = append(lacks, "sentinel "+s.addr+" "+trouble)
		}
	}
	return lacks
}

// lacksOfAny lists what would make a failover fail in a set-up of any size: no healthy replica, a master that
// is already down, too few Sentinels for an election, or a replica that refuses Kelpie's login.
func (in inspection) lacksOfAny(r *Reserve) (lacks []string) {
	// If the master has refused INFO, Kelpie's user may only lack that right, so the replicas cannot be judged.
	if ready, _ := r.count("replica"); ready == 0 && len(in.servers) > 0 && !isReply(in.servers[r.Instances[0].Addr].err) {
		lacks = append(lacks, "no replica could replace the master")
	}
	if len(r.Instances) > 0 && r.Instances[0].Role == "master" && r.Instances[0].symptom.IsDown() {
		lacks = append(lacks, r.Instances[0].String())
	}
	hasQuorum := func(s sentinelReport) bool {
		if s.hidesPeers { // the Sentinel refuses to list the others, so assume that there are enough
			return true
		}
		// An election needs the votes of a majority of all Sentinels, and of at least the configured quorum.
		majority := (len(s.peers)+1)/2 + 1
		needed := max(majority, int(number(s.master["quorum"])))
		votes := 1 + reachable(s.peers) // including this Sentinel's own vote
		return s.err == nil && votes >= needed
	}
	if !slices.ContainsFunc(in.sentinels, hasQuorum) {
		lacks = append(lacks, "too few Sentinels are left to elect a master")
	}
	for _, i := range r.Instances {
		if i.Role == "replica" && i.Trouble == refusesLogin { // the Sentinels could still promote this replica
			lacks = append(lacks, i.String())
		}
	}
	return lacks
}
