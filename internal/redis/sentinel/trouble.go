package sentinel

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// A server or Sentinel can answer normally and still be useless in a failover: a replica may be behind, keep
// nothing on disk, or have a setting that keeps it from being promoted. These functions read the reports that
// Inspect has collected, and return the first thing that is wrong with one instance, as a symptom. A symptom's text
// continues a sentence about the instance, as in "its Redis is behind". The zero symptom means that all is well.

// maxLag is how many seconds ago a healthy replica may last have reported to its master. It normally reports once a
// second.
const maxLag = 10

func symptom(cause health.Cause, text string) health.Symptom {
	return health.Symptom{Cause: cause, Text: text}
}

// wrongSetting returns a symptom that one CONFIG SET repairs.
func wrongSetting(cause health.Cause, text, setting string) health.Symptom {
	return health.Symptom{Cause: cause, Text: text, Advice: "change that setting", Command: health.SetCommand(setting)}
}

func (in inspection) masterTrouble(addr string, confirmed bool) health.Symptom {
	misses := func(s sentinelReport) bool { return s.master["flags"] != "master" }
	switch s := in.servers[addr]; {
	case s.err != nil && troubleOf(s.err).Cause == health.Silent && !slices.ContainsFunc(in.sentinels, misses):
		return symptom(health.SlowMaster, "is slow: it answers the Sentinels, but not this program in time")
	case s.err != nil:
		return troubleOf(s.err)
	case s.info["role"] != "master":
		return symptom(health.Other, "is a replica")
	case confirmed:
		return fileTrouble(s.info)
	}
	return health.Symptom{}
}

// fileTrouble returns a symptom if a server's confirmed writes would not survive a power cut.
func fileTrouble(info fields) health.Symptom {
	switch {
	case info["loading"] == "1": // a replica turns its append-only file off while it loads a copy
		return symptom(health.Starting, "loads its data")
	case info["aof_enabled"] == "0":
		return wrongSetting(health.NotOnDisk, "keeps nothing on disk (appendonly is no)", "appendonly yes")
	case info["aof_last_bgrewrite_status"] == "err":
		return symptom(health.NotOnDisk, "could not rewrite its append-only file")
	}
	return health.Symptom{}
}

// replicaTrouble judges a replica by its own report, which may be nil, and by its link to the master.
func replicaTrouble(own, master *serverReport, link fields, confirmed bool) health.Symptom {
	if own != nil && own.err != nil {
		return troubleOf(own.err)
	}
	if master.err == nil { // a master that has not answered says nothing about its replicas
		if s := linkTrouble(own, master, link); s.Cause != "" {
			return s
		}
	}
	switch {
	case own == nil && confirmed:
		return symptom(health.Starting, "is not known to the Sentinels yet")
	case own == nil:
		return health.Symptom{}
	}
	priority, limit := own.info["slave_priority"], number(own.info["maxmemory"])
	switch {
	case limit > 0 && limit != health.Brake && limit < min(number(master.info["used_memory"]), number(master.info["maxmemory"])):
		return wrongSetting(health.Settings, "would be full as the master: its maxmemory is lower", "maxmemory "+master.info["maxmemory"])
	case priority == "0":
		return symptom(health.Starting, "may not become the master yet (replica-priority is 0)")
	case !confirmed, own.info["role"] == "master": // a failover has just chosen it
		return health.Symptom{}
	// Sentinel compares priorities before offsets, so with another priority it could promote the replica that has
	// less data.
	case priority != "100":
		return wrongSetting(health.Settings, "has replica-priority "+priority+" instead of 100", "replica-priority 100")
	}
	return fileTrouble(own.info)
}

// linkTrouble returns a symptom unless the replica follows the master and has caught up. link is what the master
// says about this replica, or nil.
func linkTrouble(own, master *serverReport, link fields) health.Symptom {
	var info fields
	if own != nil {
		info = own.info
	}
	switch {
	case link["state"] == "online" && number(link["offset"]) >= master.offset && number(link["lag"]) <= maxLag:
		return health.Symptom{}
	case info["role"] == "master":
		return symptom(health.Replaced, "is still a master, and does not follow the new one")
	case info["master_link_status"] == "down" && isOlderSeries(info["redis_version"], master.info["redis_version"]):
		text := "has version " + info["redis_version"] + ", and may be unable to copy the master's " + master.info["redis_version"]
		return health.Symptom{Cause: health.CopyFails, Text: text, Advice: "upgrade its Redis, as docs/operate/machines.md says"}
	case info["loading"] == "1":
		return symptom(health.Starting, "loads its data")
	case link == nil:
		return symptom(health.Behind, "does not follow the master")
	case link["state"] != "online":
		return symptom(health.Starting, "is copying the data")
	case master.isCutShort:
		return symptom(health.Behind, "may be behind: that is unknown, since the check has run out of time")
	}
	return symptom(health.Behind, "is behind")
}

// isOlderSeries compares the first two numbers of versions such as 7.0.15.
func isOlderSeries(version, other string) bool {
	a, b := strings.Split(version+"..", "."), strings.Split(other+"..", ".")
	return cmp.Or(cmp.Compare(number(a[0]), number(b[0])), cmp.Compare(number(a[1]), number(b[1]))) < 0
}

// IsBlind reports whether a reply to SENTINEL MASTER shows that the Sentinel's clock was set back. Such a Sentinel
// sends no ping until its clock has reached the old time again, so it would miss the death of the master. Its last
// ping then seems to lie in the future, which shows as a negative age.
func IsBlind(master map[string]string) bool {
	const tolerance = 1000 // ms
	return min(number(master["last-ok-ping-reply"]), number(master["info-refresh"])) < -tolerance
}

func (s sentinelReport) trouble(master string) health.Symptom {
	switch {
	case s.err != nil:
		return troubleOf(s.err)
	case IsBlind(s.master):
		return symptom(health.Blind, "has stopped watching the master, since its clock was set back")
	case s.info["sentinel_tilt"] == "1":
		return symptom(health.Tilt, "rests for 30 s after a pause of its machine or a jump of its clock (TILT)")
	case s.leadsTo != master:
		return symptom(health.Other, "names the master "+s.leadsTo)
	}
	return health.Symptom{}
}
