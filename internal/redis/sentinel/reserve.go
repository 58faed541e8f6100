package sentinel

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Reserve says whether a replica could replace the master now.
//
// With confirmed replies it is whole if there are exactly two replicas and three Sentinels, all
// without trouble. Other set-ups need one replica, and enough Sentinels for an election.
type Reserve struct {
	Whole     bool       `json:"whole"`
	Confirmed bool       `json:"confirmed"` // replies are confirmed
	Lacks     []string   `json:"lacks"`     // why it is not whole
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

// reserve judges the reports.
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

// replicas lists those that the master or a Sentinel knows.
func (in inspection) replicas(master string, confirmed bool) (all []Instance) {
	links := map[string]fields{} // what the master says; nil for a replica that is not connected
	for addr := range in.servers {
		links[addr] = nil
	}
	delete(links, master)
	m := in.servers[master]
	for i := range number(m.info["connected_slaves"]) {
		if link := parseFields(m.info[fmt.Sprint("slave", i)], ",", "="); number(link["port"]) > 0 { // a backup has no port
			links[addrOf(link)] = link
		}
	}
	for _, addr := range slices.Sorted(maps.Keys(links)) {
		if !confirmed && m.err == nil && links[addr] == nil && in.servers[addr].info["master_link_status"] == "up" {
			continue // the master lists it under a host name
		}
		all = append(all, instance("replica", addr, replicaTrouble(in.servers[addr], m, links[addr], confirmed)))
	}
	return all
}

// reachable counts the instances that a Sentinel can use.
func reachable(instances []fields) (n int) {
	for _, i := range instances {
		if !strings.Contains(i["flags"], "s_down") && !strings.Contains(i["flags"], "disconnected") {
			n++
		}
	}
	return n
}

// lacksOfThree names what three machines lack. What the Sentinels think of others is left out
// while an instance has trouble, since it would only repeat that.
func (in inspection) lacksOfThree(r *Reserve) (lacks []string) {
	lacks = r.LacksOfMachines()
	isExplained := lacks != nil
	for _, i := range r.Instances {
		if i.Trouble != "" && !(isExplained && r.hasMachineFor(i)) {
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

// lacksOfAny names what keeps any set of Sentinels from replacing their master.
func (in inspection) lacksOfAny(r *Reserve) (lacks []string) {
	if ready, _ := r.count("replica"); ready == 0 && len(in.servers) > 0 && !isReply(in.servers[r.Instances[0].Addr].err) { // its user may lack INFO
		lacks = append(lacks, "no replica could replace the master")
	}
	if len(r.Instances) > 0 && r.Instances[0].Role == "master" && r.Instances[0].symptom.IsDown() {
		lacks = append(lacks, r.Instances[0].String())
	}
	hasQuorum := func(s sentinelReport) bool {
		majority := (len(s.peers)+1)/2 + 1
		return s.hidesPeers || s.err == nil && 1+reachable(s.peers) >= max(majority, int(number(s.master["quorum"])))
	}
	if !slices.ContainsFunc(in.sentinels, hasQuorum) {
		lacks = append(lacks, "too few Sentinels are left to elect a master")
	}
	for _, i := range r.Instances {
		if i.Role == "replica" && i.Trouble == refusesLogin { // the Sentinels would promote it all the same
			lacks = append(lacks, i.String())
		}
	}
	return lacks
}
