package machine

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// round is the time that passes in one step of a simulation.
const round = 5 * time.Second

// simulation boots three machines on real files, with the real decisions of boots and keepers. It stands
// in for the processes of Redis and the Sentinels. The scenario machine-files has the real ones.
type simulation struct {
	machines  map[string]*simulated
	confirmed string // the last write that was confirmed
	losers    []string
}

type simulated struct {
	*host
	isOn     bool
	waiting  *boot  // until Redis starts
	redis    fields // its INFO; nil if it does not answer
	sentinel view

	keeper   post
	readsFor time.Duration
	unfitFor time.Duration // how long Redis has had the wrong role
}

var addresses = []string{"a", "b", "c"}

func (m *simulated) turnOn() {
	m.isOn, m.redis = true, nil
	m.waiting = &boot{host: m.host, copy: aof.Read(m.aofDir()), failoverUntil: uptime() + allowFailover}
}

// run takes steps for so long, or until all is well.
func (s *simulation) run(t *testing.T, length time.Duration) {
	for ; length > 0 && !s.isWhole(); length -= round {
		for _, address := range addresses {
			if m := s.machines[address]; m.isOn {
				s.startSentinel(t, m)
				s.startRedis(t, m)
				s.keep(m)
			}
		}
		s.elect(t)
		s.replicate(t)
	}
}

func (s *simulation) survey() survey {
	all := surveyOf(nil)
	for address, m := range s.machines {
		if m.sentinel.master != "" {
			all.views[address] = m.sentinel
		}
	}
	for address, m := range s.machines {
		if !m.isOn || len(all.views) == 0 { // posts are made at the Sentinels
			continue
		}
		all.keepers[address] = m.keeper
		if b := m.waiting; b != nil {
			all.boots[address] = post{Facts: health.Facts{Waits: b.waits, Damage: b.copy.Damage}, Copy: b.copy}
		}
	}
	return all
}

func (s *simulation) startSentinel(t *testing.T, m *simulated) {
	if m.sentinel.master != "" {
		return
	}
	switch {
	case m.hasSentinelConf():
	case m.redis.isMaster():
		testkit.Check(t, m.writeSentinelConf(m.self))
	case m.redis.isLinked():
		testkit.Check(t, m.writeSentinelConf(m.redis["master_host"]))
	default:
		return
	}
	if words := strings.Fields(setting(m.sentinelConf(), "sentinel monitor")); len(words) == 4 && setting(m.sentinelConf(), "aclfile") != "" {
		epoch := strings.TrimPrefix(setting(m.sentinelConf(), "sentinel config-epoch"), masterName+" ")
		m.sentinel = view{master: words[1], epoch: number(epoch)}
	}
}

func (s *simulation) startRedis(t *testing.T, m *simulated) {
	b := m.waiting
	if b == nil {
		return
	}
	b.survey, b.infos = s.survey(), []fields{s.machines[m.others[0]].redis, s.machines[m.others[1]].redis}
	b.failoverUntil -= round
	b.comparing.length += round
	b.waits = testkit.Must(b.step())
	if b.waits != "" {
		return
	}
	m.waiting = nil
	testkit.Must(b.copy.CutTornEnd())
	master, _, _ := strings.Cut(setting(m.redisConf(), "replicaof"), " ")
	switch {
	case setting(m.redisConf(), "aclfile") == "": // it runs without its data and its users
	case master == "":
		s.promote(m)
	default:
		m.redis = fields{"role": "slave", "master_host": master, "slave_priority": "0"}
	}
}

// promote notes a master that lacks confirmed writes.
func (s *simulation) promote(m *simulated) {
	m.redis = fields{"role": "master"}
	files, _ := aof.List(m.aofDir())
	if len(files.Increments) == 0 || !strings.Contains(readText(files.Increments[0])+"\r\n", s.confirmed) {
		s.losers = append(s.losers, m.self)
	}
}

func (s *simulation) keep(m *simulated) {
	o := observation{survey: s.survey(), self: m.self, others: m.others, own: m.redis, peers: map[string]fields{}}
	for _, address := range m.others {
		o.peers[address] = s.machines[address].redis
	}
	own := m.keeper.Copy
	if others := m.otherCopies(o.survey); !o.readsCopy() {
		own, m.readsFor = nil, 0
	} else if own == nil || unsearched(own, others) != nil {
		own = aof.Read(m.aofDir(), unsearched(new(aof.Copy), others)...)
	}
	m.readsFor += round
	o.facts.Successor = o.successor(m.others, own, m.readsFor)
	m.keeper = post{Facts: o.facts, Copy: own}
	m.unfitFor += round
	if !o.hasWrongRole() {
		m.unfitFor = 0
	}
	o.wrongRoleFor = m.unfitFor
	switch {
	case m.redis == nil:
	case o.stopsRedis() != "":
		m.turnOn()
	case o.offersItself():
		m.redis["slave_priority"] = "100"
	}
}

// elect lets the Sentinels agree, and replace a master that does not serve.
func (s *simulation) elect(t *testing.T) {
	master, epoch := s.survey().newest()
	if master == "" {
		return
	}
	for _, address := range addresses {
		if m := s.machines[address]; !s.machines[master].redis.isMaster() && m.redis.isElectable() {
			master, epoch = address, epoch+1
			testkit.Check(t, m.setMaster(master))
			s.promote(m)
		}
	}
	for _, m := range s.machines {
		if m.sentinel.master != "" {
			m.sentinel = view{master: master, epoch: epoch}
		}
		if m.redis != nil && !m.redis.isMaster() && s.machines[master].redis.isMaster() {
			m.redis["master_host"] = master
		}
	}
}

// replicate replaces the files of each replica by those of its master.
func (s *simulation) replicate(t *testing.T) {
	for _, m := range s.machines {
		if master := s.machines[m.redis["master_host"]]; master != nil && master.redis.isMaster() && !m.redis.isLinked() {
			testkit.Check(t, os.RemoveAll(m.aofDir()))
			testkit.Check(t, os.CopyFS(m.aofDir(), os.DirFS(master.aofDir())))
			m.redis["master_link_status"], m.redis["slave_priority"] = "up", "100"
		}
	}
}

// count returns how many machines have a master, a replica that follows it, and a Sentinel.
func (s *simulation) count() (masters, replicas, sentinels int) {
	for _, m := range s.machines {
		if m.redis.isMaster() {
			masters++
		} else if m.redis.isLinked() {
			replicas++
		}
	}
	return masters, replicas, len(s.survey().views)
}

func (s *simulation) isWhole() bool {
	masters, replicas, sentinels := s.count()
	return masters == 1 && replicas == 2 && sentinels == 3
}

func (s *simulation) String() (text string) {
	for _, address := range addresses {
		m := s.machines[address]
		text += fmt.Sprintf("\n%s: Redis %v, its Sentinel names %q", address, m.redis, m.sentinel.master)
		if m.waiting != nil {
			text += ", waits: " + string(m.waiting.waits)
		}
	}
	return text
}
