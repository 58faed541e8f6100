package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/deb"
)

var (
	older   = deb.Package{Path: "old.deb", Version: "1.7.0", Arch: "amd64", Sum: "old", CanTLS: true}
	tooOld  = deb.Package{Path: "too-old.deb", Version: "1.6.0", Arch: "amd64"}
	current = deb.Package{Path: "new.deb", Version: "1.8.0", Arch: "amd64", Sum: "new", CanTLS: true}
	nearby  = Packages{Nearby: []deb.Package{older, current}, Program: "v1.8.0"}
)

func given(p deb.Package) Packages { return Packages{Given: &p, Upgrades: true, Program: "v1.8.0"} }

func bare(n int) Host {
	address := fmt.Sprint("10.0.0.", n)
	return Host{Name: fmt.Sprint("vm", n), IsServer: n <= Servers, Facts: Facts{
		Connection: address, Addresses: []string{address}, IsSupported: true, HasTimeService: true, Arch: "amd64", MemoryMB: 4000, FreeMB: 20000,
	}}
}

// installed has the master on vm1.
func installed(n int) Host {
	h := bare(n)
	h.Version, h.Kept, h.Installed, h.Machines = current.Version, current.Sum, h.Connection, []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	h.IsConfigured, h.HTTP, h.Nodes = true, h.Connection+":9746", []Node{{"kelpie", "kelpie.yaml", h.Name, "running"}}
	h.IsMaster, h.CanTLS = n == 1, true
	h.HasRedis, h.HasData, h.IsReplica = h.IsServer, h.IsServer, h.IsServer && n > 1
	return h
}

// hosts makes a host for each letter: i is installed, and b is bare.
func hosts(letters string, changes ...func(Hosts)) (all Hosts) {
	for i, letter := range letters {
		all = append(all, map[rune]func(int) Host{'i': installed, 'b': bare}[letter](i+1))
	}
	for _, change := range changes {
		change(all)
	}
	return all
}

func each(change func(*Host)) func(Hosts) {
	return func(all Hosts) {
		for i := range all {
			change(&all[i])
		}
	}
}

// brief returns a word such as "2:install_kelpie<new.deb" for each step that is shown.
func brief(p Plan) string {
	var words []string
	for _, s := range slices.DeleteFunc(slices.Clone(p.Steps), func(s Step) bool { return s.IsQuiet }) {
		word := map[Action]string{AwaitReserve: "reserve", AwaitOthers: "others", Reboot: "reboot", Watch: "watch"}[s.Action]
		if s.Call != nil {
			word = s.Call[0]
		}
		if from := s.Input.File + s.Input.Host; from != "" {
			word += "<" + from
		}
		words = append(words, strings.TrimPrefix(s.Host, "vm")+":"+word)
	}
	return strings.Join(words, " ")
}

type wanted struct{ steps, refusal, warning, question string }

// check takes "..." in the steps for any others.
func (w wanted) check(t *testing.T, p Plan, err error) {
	t.Helper()
	if err != nil || w.refusal != "" {
		if err == nil || w.refusal == "" || !strings.Contains(err.Error(), w.refusal) {
			t.Errorf("refusal %v, want %q", err, w.refusal)
		}
		return
	}
	rest, parts := brief(p), strings.Split(w.steps, "...")
	ok := strings.HasPrefix(rest, parts[0]) && strings.HasSuffix(rest, parts[len(parts)-1]) && (len(parts) > 1 || rest == w.steps)
	for _, part := range parts {
		var found bool
		_, rest, found = strings.Cut(rest, part)
		ok = ok && found
	}
	if !ok {
		t.Errorf("steps\n%s\nwant\n%s", brief(p), w.steps)
	}
	for got, want := range map[string]string{"warnings: " + strings.Join(p.Warnings, "\n"): w.warning, "question: " + p.Question: w.question} {
		if !strings.Contains(got, want) || want == "" && !strings.HasSuffix(got, ": ") {
			t.Errorf("%s, want %q", got, want)
		}
	}
}

const (
	runAll      = "1:run_redis 2:run_redis 3:run_redis 1:reserve 1:run_nodes 2:run_nodes 3:run_nodes"
	newReplicas = "1:run_redis 2:init_redis 2:run_redis 3:init_redis 3:run_redis 1:reserve 1:run_nodes 2:run_nodes 3:run_nodes"
)

func upgradeOf(n int, file string) string {
	return fmt.Sprintf("%d:drain %[1]d:upgrade<%s %[1]d:restart_nodes %[1]d:await_node %[1]d:watch ", n, file)
}

func TestThePlanOfApply(t *testing.T) {
	t.Parallel()
	backup := &Restore{Name: "a.rdb", ID: "a", From: Source{File: "a.rdb"}, Size: 100 << 20, Replaces: true}
	runsOld := each(func(h *Host) { h.Version, h.Kept = older.Version, "" })
	ofOneRedis := each(func(h *Host) {
		h.Version, h.CanTLS, h.HasOtherNode, h.Nodes = current.Version, true, true, installed(1).Nodes
	})
	oldRedis := func(state string) *Host { return &Host{Name: "db", Facts: Facts{OldRedis: state}} }
	for name, tt := range map[string]struct {
		hosts Hosts
		apply Apply
		wanted
	}{
		"an installation": {hosts("bbb"), Apply{Packages: nearby}, wanted{steps: "1:install_kelpie<new.deb 1:install_redis 2:install_kelpie<new.deb 2:install_redis " +
			"3:install_kelpie<new.deb 3:install_redis 1:configure_first 2:copy_settings<vm1 3:copy_settings<vm1 1:init_redis " + newReplicas}},
		"the script takes the newest package": {hosts("bbb"), Apply{Packages: Packages{Nearby: nearby.Nearby}, Plain: true}, wanted{steps: "1:install_kelpie<old.deb ..."}},
		"a repeat":                            {hosts("iii"), Apply{Packages: nearby}, wanted{steps: runAll}},
		"a further node":                      {hosts("iiib"), Apply{}, wanted{steps: "4:install_kelpie<vm1 4:copy_settings<vm1 " + runAll + " 4:run_nodes"}},
		"a new master asks the Sentinels": {hosts("bii"), Apply{}, wanted{
			steps: "1:install_kelpie<vm2 1:install_redis 1:copy_settings<vm2 1:run_redis 2:run_redis 3:run_redis 2:reserve ..."}},
		"a new machine gets the release of the others": {hosts("iib", func(h Hosts) { runsOld(h[:2]) }), Apply{Packages: nearby}, wanted{steps: "3:install_kelpie<old.deb ..."}},
		"or else this one": {hosts("iib", func(h Hosts) { runsOld(h[:2]) }), Apply{Packages: Packages{Nearby: []deb.Package{current}, Program: "1.8.0"}},
			wanted{steps: "3:install_kelpie<new.deb ...", warning: "vm3 gets version 1.8.0, while others run 1.7.0"}},
		"after a purge": {hosts("iii", each(func(h *Host) { h.Version, h.Kept, h.IsConfigured = "", "", false })), Apply{Packages: nearby},
			wanted{steps: "1:install_kelpie<new.deb ... 1:configure_first 2:copy_settings<vm1 3:copy_settings<vm1 " + runAll}},

		"no upgrade unasked":     {hosts("iii", runsOld), Apply{Packages: nearby}, wanted{steps: runAll}},
		"nor by the script":      {hosts("iii", runsOld), Apply{Packages: Packages{Given: &current}}, wanted{steps: runAll}},
		"an upgrade":             {hosts("iii", runsOld), Apply{Packages: given(current)}, wanted{steps: upgradeOf(1, "new.deb") + upgradeOf(2, "new.deb") + upgradeOf(3, "new.deb") + runAll}},
		"the way back":           {hosts("iii"), Apply{Packages: given(older)}, wanted{steps: upgradeOf(1, "old.deb") + "..."}},
		"while no master serves": {hosts("iii", func(h Hosts) { h[0].IsMaster = false }), Apply{Packages: given(older)}, wanted{refusal: "no master serves"}},
		"then all at once": {hosts("iii", func(h Hosts) { h[0].IsMaster = false }), Apply{Packages: given(older), IgnoreFailing: true},
			wanted{steps: "1:upgrade<old.deb 1:restart_silent_redis 1:restart_nodes 2:upgrade<old.deb ... 3:restart_nodes " + runAll}},
		"the same package":     {hosts("iii"), Apply{Packages: given(current)}, wanted{steps: runAll}},
		"another build of it":  {hosts("iii", func(h Hosts) { h[1].Kept = "other" }), Apply{Packages: given(current)}, wanted{steps: upgradeOf(2, "new.deb") + runAll}},
		"a release is skipped": {hosts("iii", runsOld), Apply{Packages: given(deb.Package{Version: "1.9.0", Arch: "amd64", CanTLS: true})}, wanted{refusal: "Skip no release"}},
		"another architecture": {hosts("iii", func(h Hosts) { h[2].Arch = "arm64" }), Apply{Packages: given(older)}, wanted{refusal: "vm3: it needs a package for arm64"}},
		"no package":           {hosts("bbb"), Apply{Packages: Packages{Nearby: []deb.Package{older}, Program: "1.8.0"}}, wanted{refusal: "there is no package for it"}},
		"a stopped rollout is judged again, and first": {hosts("iii", func(h Hosts) { runsOld(h[:1]); h[1].IsUnproven = true }), Apply{Packages: given(current)},
			wanted{steps: "2:drain 2:restart_nodes 2:await_node 2:watch " + upgradeOf(1, "new.deb") + runAll}},

		"a foreign Redis":                 {hosts("bbb", func(h Hosts) { h[1].HasOtherRedis = true }), Apply{}, wanted{refusal: "vm2: has a Redis that Kelpie did not set up"}},
		"beside a further node":           {hosts("iiib", func(h Hosts) { h[3].HasOtherRedis = true }), Apply{}, wanted{steps: "4:install_kelpie<vm1 ..."}},
		"another system":                  {hosts("bbb", func(h Hosts) { h[1].IsSupported = false }), Apply{}, wanted{refusal: "vm2: needs Debian 12"}},
		"one host twice":                  {hosts("bbb", func(h Hosts) { h[2].Facts = h[0].Facts }), Apply{}, wanted{refusal: "vm3: another host has the address 10.0.0.1"}},
		"a public address":                {hosts("bbb", func(h Hosts) { h[0].Connection = "192.0.2.1" }), Apply{}, wanted{refusal: "is no private IPv4 address"}},
		"one that was chosen":             {hosts("bbb", func(h Hosts) { h[0].Chosen, h[0].Addresses = "192.0.2.1", []string{"192.0.2.1"} }), Apply{Packages: nearby}, wanted{steps: "...", warning: "192.0.2.1 is no private address"}},
		"the changed one is named":        {hosts("iib", func(h Hosts) { h[2].Facts = bare(9).Facts }), Apply{}, wanted{refusal: "vm3: its address is 10.0.0.9, but vm1 knows"}},
		"an address has changed":          {hosts("iii", func(h Hosts) { h[1].Addresses = []string{"10.0.0.8"} }), Apply{}, wanted{refusal: "vm2: it was installed with the address 10.0.0.2, and has 10.0.0.8"}},
		"a small disk":                    {hosts("bbb", func(h Hosts) { h[1].FreeMB = 3024 }), Apply{Packages: nearby}, wanted{steps: "...", warning: "so maxmemory will be 450 MB"}},
		"a tiny disk":                     {hosts("bbb", func(h Hosts) { h[1].FreeMB = 1100 }), Apply{}, wanted{refusal: "needs at least 1280 MB"}},
		"a small disk later":              {hosts("iii", func(h Hosts) { h[1].FreeMB = 1100 }), Apply{}, wanted{steps: runAll, warning: "maxmemory 1600 MB needs 7424 MB"}},
		"a value that was raised by hand": {hosts("iii", each(func(h *Host) { h.ChosenLimitMB, h.MaxMemoryMB = 900, 9000 })), Apply{}, wanted{steps: runAll, warning: "maxmemory 9000 MB needs"}},
		"more memory":                     {hosts("iii"), Apply{MaxMemoryMB: 2000}, wanted{steps: "... 1:set_maxmemory 2:set_maxmemory 3:set_maxmemory 1:reserve ..."}},
		"less than is used":               {hosts("iii", func(h Hosts) { h[0].UsedMemoryMB = 500 }), Apply{MaxMemoryMB: 400}, wanted{refusal: "its Redis uses 500 MB"}},
		"more than there is":              {hosts("iii"), Apply{MaxMemoryMB: 5000}, wanted{refusal: "it has only 4000 MB"}},
		"a new machine gets it":           {hosts("iib", func(h Hosts) { h[0].ChosenLimitMB, h[1].ChosenLimitMB = 900, 900 }), Apply{}, wanted{steps: "... 1:reserve 3:set_maxmemory 1:run_nodes ..."}},

		"only the master is left":                      {hosts("ibb"), Apply{}, wanted{steps: "... 3:copy_settings<vm1 " + newReplicas}},
		"only a replica is left":                       {hosts("bib"), Apply{}, wanted{refusal: "vm2 has the only copy"}},
		"and shall be the master":                      {hosts("bib"), Apply{FromLastCopy: true}, wanted{steps: "... 2:make_master 1:init_redis 1:run_redis 2:run_redis 3:init_redis ...", question: "may lack the last writes"}},
		"no empty master after an interrupted restore": {hosts("iii", each(func(h *Host) { h.HasData, h.HasFormerData = false, true })), Apply{}, wanted{refusal: "keeps former ones"}},

		"a restore": {hosts("iiii"), Apply{Restore: backup}, wanted{question: "back to the time of a.rdb", steps: "1:check_backup<a.rdb 1:stop_units 2:stop_units 3:stop_units 4:stop_units 1:last_backup " +
			"1:stop_units 2:stop_units 3:stop_units 2:set_data_aside 3:set_data_aside 1:set_data_aside 1:restore_master " + newReplicas + " 4:run_nodes 1:check_installation"}},
		"on empty hosts":               {hosts("bbb"), Apply{Packages: nearby, Restore: backup}, wanted{steps: "... 3:install_redis 1:check_backup<a.rdb 1:configure_first ... 3:copy_settings<vm1 1:restore_master " + newReplicas + "..."}},
		"a repeat has the file":        {hosts("iii", func(h Hosts) { h[0].Restore = "checked a" }), Apply{Restore: backup}, wanted{steps: "1:stop_units ...", question: "Restore it?"}},
		"a late repeat keeps new jobs": {hosts("iii", func(h Hosts) { h[0].Restore = "placed a" }), Apply{Restore: backup}, wanted{steps: runAll + " 1:check_installation", warning: "is restored already"}},
		"but not for another backup":   {hosts("iii", func(h Hosts) { h[0].Restore = "placed b" }), Apply{Restore: backup}, wanted{steps: "1:check_backup<a.rdb ...", question: "Restore it?"}},
		"without room":                 {hosts("iii", func(h Hosts) { h[2].FreeMB = 300 }), Apply{Restore: backup}, wanted{refusal: "vm3: it has 300 MB of disk free, and the restore needs 364 MB"}},
		"by the script":                {hosts("iii"), Apply{Restore: &Restore{}}, wanted{refusal: "has data, so nothing was restored"}},
		"nodes of one Redis":           {hosts("bbb", ofOneRedis), Apply{}, wanted{refusal: "has a node of another Redis"}},
		"a move": {hosts("bbb", ofOneRedis), Apply{MoveFrom: oldRedis("running")}, wanted{question: "stops the Redis on db for good",
			steps: "... 3:drain 3:stop_units db:stop_old_redis 1:check_backup<db 1:configure_first ... 1:restore_master " + newReplicas + " 1:resume_restored"}},
		"from a Redis that would forget":            {hosts("bbb", ofOneRedis), Apply{MoveFrom: oldRedis("")}, wanted{refusal: "a stop would lose jobs"}},
		"into an installation":                      {hosts("iii"), Apply{MoveFrom: oldRedis("stopped")}, wanted{refusal: "has data already"}},
		"its end":                                   {hosts("iii", func(h Hosts) { h[0].IsMoving = true }), Apply{MoveFrom: oldRedis("stopped")}, wanted{steps: runAll + " 1:resume_restored", warning: "have moved already"}},
		"no empty master after an interrupted move": {hosts("bbb", func(h Hosts) { h[0].IsMoving = true }), Apply{}, wanted{refusal: "repeat it with --move-from"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := tt.apply.Plan(tt.hosts)
			tt.check(t, p, err)
		})
	}
}

func TestThePlanOfRestart(t *testing.T) {
	t.Parallel()
	turn := func(n, observer int) string {
		return fmt.Sprintf("%d:others %d:drain %[2]d:restart_machine %[2]d:reserve %[2]d:await_node %[2]d:watch", observer, n)
	}
	whole := Reserve{IsWhole: true}
	for name, tt := range map[string]struct {
		hosts   Hosts
		restart Restart
		reserve Reserve
		wanted
	}{
		"the master is last": {hosts("iiii"), Restart{}, whole, wanted{steps: turn(2, 1) + " " + turn(3, 1) + " 4:drain 4:restart_machine 4:await_node 4:watch " + turn(1, 2)}},
		"one host":           {hosts("iii"), Restart{Only: "vm3", Reboots: true, IgnoreFailing: true}, whole, wanted{steps: "1:others 3:drain 3:reboot 3:reserve 3:await_node"}},
		"a sick one first":   {hosts("iii"), Restart{}, Reserve{Blocked: []string{"10.0.0.3"}}, wanted{steps: turn(3, 1) + " " + turn(2, 1) + " " + turn(1, 2)}},
		"a repeat":           {hosts("iii", func(h Hosts) { h[1].Restarted = "restart" }), Restart{}, whole, wanted{steps: turn(3, 1) + " " + turn(1, 2), warning: "has done vm2"}},
		"was no reboot":      {hosts("iii", func(h Hosts) { h[1].Restarted = "restart" }), Restart{Reboots: true}, whole, wanted{steps: "1:others 2:drain 2:reboot ..."}},
		"an unknown host":    {hosts("iii"), Restart{Only: "vm9"}, whole, wanted{refusal: "vm9 is none of the hosts"}},
		"an empty machine":   {hosts("iib"), Restart{}, whole, wanted{refusal: "vm3: it is not installed"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := tt.restart.Plan(tt.hosts, tt.reserve)
			tt.check(t, p, err)
		})
	}
}

func TestAMachineStopsOnlyIfTheOthersCanDoWithoutIt(t *testing.T) {
	t.Parallel()
	for blocked, want := range map[string]bool{"": false, "a": true, "b": false, "a b": false} {
		if got := (Reserve{Blocked: strings.Fields(blocked)}).MayStop("a"); got != want {
			t.Errorf("with %q not ready: %v", blocked, got)
		}
	}
}

func TestThePlanOfRemove(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		hosts Hosts
		host  string
		wanted
	}{
		"a further node":           {hosts("iiii"), "vm4", wanted{steps: "4:try_drain 4:stop_units 4:remove_kelpie", question: "jobs of vm4"}},
		"one of the three":         {hosts("iii"), "vm2", wanted{refusal: "is one of the three machines"}},
		"also under another name":  {append(hosts("iii"), Host{Name: "alias", Facts: installed(2).Facts}), "alias", wanted{refusal: "is one of the three machines"}},
		"all":                      {hosts("iii"), "", wanted{steps: "1:try_drain ... 3:stop_units 1:last_backup 1:stop_units 2:stop_units 3:stop_units 1:remove_kelpie 2:remove_kelpie 3:remove_kelpie", question: "vm1, vm2, vm3"}},
		"a repeat":                 {hosts("bbi"), "", wanted{steps: "3:try_drain ... 3:remove_kelpie", question: "Remove it?"}},
		"a part of the three":      {hosts("iib", func(h Hosts) { h[2].Facts = bare(9).Facts }), "", wanted{refusal: "10.0.0.3, which is none of the hosts"}},
		"a node of something else": {hosts("iiib", func(h Hosts) { h[3].HasOtherNode = true }), "vm4", wanted{refusal: "did not set up"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := Remove(tt.hosts, tt.host)
			tt.check(t, p, err)
		})
	}
}

func TestNotesNameWhatIsUnfinished(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Host){
		"": func(*Host) {},
		`vm4: a restore has not ended; repeat "kelpie machines restore"`: func(h *Host) { h.Restore = "placed a" },
		"vm4: an upgrade has not ended":                                  func(h *Host) { h.IsUnproven = true },
		"vm4: its node vm4 does not run":                                 func(h *Host) { h.Nodes[0].State = "stopped" },
		"vm4: it is not installed":                                       func(h *Host) { *h = bare(4) },
	} {
		h := installed(4)
		change(&h)
		if got := strings.Join(h.notes(), "\n"); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestApplicationsGetHTTPSFromNodesWithACertificate(t *testing.T) {
	t.Parallel()
	p, _ := Apply{}.Plan(hosts("iii", each(func(h *Host) { h.HasTLS = true })))
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return slices.Equal(s.Call, []string{"print_variables", "https"}) }) {
		t.Errorf("steps %+v", p.Steps)
	}
}
