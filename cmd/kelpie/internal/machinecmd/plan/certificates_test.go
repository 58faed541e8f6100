package plan

import "testing"

func hasAuthorities(h *Host)  { h.HasAuthorities = true }
func hasBadRedisCert(h *Host) { h.HasBadRedisCert = true }
func hasBadNodeCert(h *Host)  { h.HasBadNodeCert = true }

func TestApplyRenewsCertificatesBeforeItWaitsForTheReserve(t *testing.T) {
	t.Parallel()
	secure := func() Hosts {
		return hosts(installed, installed, installed, installed).with(onAll(usesTLS))
	}
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts Hosts
		want  wanted
	}{
		"a machine without its authorities gets those of another": {
			hosts: secure().with(on("vm1", hasBadRedisCert), on("vm2", hasAuthorities)),
		},
		"a further node gets a new certificate": {
			hosts: secure().with(onServers(hasAuthorities), on("vm4", hasBadNodeCert)),
		},
		"all have expired": {
			hosts: secure().with(onServers(hasAuthorities, hasBadRedisCert, isNotMaster), onAll(hasBadNodeCert)),
			want:  wanted{warning: "applications need the variables"},
		},
		"no authority is left": {
			hosts: secure().with(onServers(hasBadRedisCert)),
			want:  wanted{warning: `"kelpie machines rotate" makes new ones`},
		},
	} {
		p, err := Apply{}.Plan(tt.hosts)
		plans.checkCase(t, name, tt.want, p, err)
	}
	plans.checkSteps(t, "certificates.txt")
}

func TestTheOperatorLearnsThatNoLastBackupIsMade(t *testing.T) {
	t.Parallel()
	all := hosts(installed, installed, installed).with(onAll(isNotMaster))
	p, err := Remove(all, "")
	wanted{warning: "no backup of the present jobs", question: "Remove it?"}.check(t, p, err)
	p, err = Apply{Restore: &Restore{Name: "monday.rdb", ID: "a"}}.Plan(all)
	wanted{warning: "no backup of the present jobs", question: "Restore it?"}.check(t, p, err)
}
