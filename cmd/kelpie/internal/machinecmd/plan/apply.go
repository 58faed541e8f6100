package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// "kelpie machines apply" may find anything: three empty hosts, a working installation, one machine that was
// replaced, or the remains of an interrupted run. One planner handles all these cases, and a restore too. It goes
// through fixed parts (packages, settings, certificates, data, Redis, nodes), and each part adds only the steps
// that the facts of the hosts call for.
//
// The greatest danger is a master that starts empty or with old data, because the replicas would copy it.
// checkCopies and startRedis guard against that.

// Apply holds what the operator asks of "kelpie machines apply" or "restore". Its plan turns the hosts into a
// complete installation.
type Apply struct {
	Packages
	IgnoreFailing bool
	MaxMemoryMB   int64 // 0 leaves maxmemory as it is
	FromLastCopy  bool  // a replica with the only copy becomes the master
	Restore       *Restore
	MoveFrom      *Host // the host of a single Redis whose data move here
	Replace       *Replace
	Settings      map[string]Settings // by host name; a host without an entry keeps its settings
	Plain, TLS    bool                // the flags --plain and --tls; without either, a new installation gets TLS
}

// applyPlanner is the state of Apply.Plan.
type applyPlanner struct {
	Apply
	plan              Plan
	all, servers      Hosts
	source            Host  // the machine from which new hosts copy passwords and settings
	withData          Hosts // the servers that will have data when Redis starts
	hasNewMaster      bool  // the master is created from a backup or from the old Redis
	replacing         *replacement
	limitMB, chosenMB int64 // for maxmemory: what the disks allow, and what the operator has chosen
}

// Plan returns the steps that the hosts still need. They change no existing data, passwords or settings, unless a
// field of a asks for that.
func (a Apply) Plan(all Hosts) (Plan, error) {
	s := &applyPlanner{Apply: a, all: all}
	if err := s.prepareReplacement(); err != nil {
		return Plan{}, err
	}
	s.servers = s.all.Servers()
	s.withData = s.servers.where(Host.hasCopy)
	s.source = slices.Concat(s.servers.where(func(h Host) bool { return h.IsConfigured }), s.servers.where(func(h Host) bool { return h.Installed != "" }), s.servers)[0]
	if err := cmp.Or(a.checkFit(all), s.all.checkAddresses()); err != nil {
		return Plan{}, err
	}
	// The upgrade normally comes last. A complete installation is upgraded first, because later parts wait until
	// the replicas and Sentinels are ready, and a faulty release may be what keeps them from getting ready. The
	// upgrade also comes first when a machine is replaced.
	parts := []func() error{s.checkSettings, s.installPackages, s.writeIdleSettings, s.renewCertificates, s.checkTLS, s.shutOutOld, s.replaceData, s.startRedis, s.startNodes}
	upgradeAt := len(parts)
	if len(s.withData) == Servers && s.source.IsConfigured || a.Replace != nil {
		upgradeAt = 0
	}
	for _, part := range slices.Concat([]func() error{s.check}, slices.Insert(parts, upgradeAt, s.upgrade), []func() error{s.finish}) {
		if err := part(); err != nil {
			return Plan{}, err
		}
	}
	return s.plan, nil
}

// check refuses what cannot work or would endanger the data, and decides on maxmemory. It adds warnings and
// questions, but no steps.
func (s *applyPlanner) check() (err error) {
	switch {
	case s.Restore != nil:
		err = s.checkRestore()
	case s.MoveFrom != nil:
		err = s.checkMove()
	}
	if s.Restore == nil && s.MoveFrom == nil && strings.HasPrefix(s.servers[0].Restore, "checked ") {
		s.plan.warn("a restore was interrupted; this gives it up, and starts Redis with the former data")
	}
	if err == nil && !s.hasNewMaster {
		err = s.checkCopies()
	}
	if err != nil {
		return err
	}
	s.chosenMB = s.MaxMemoryMB
	for _, h := range s.servers {
		s.chosenMB = cmp.Or(s.chosenMB, h.ChosenLimitMB)
	}
	for _, h := range s.servers {
		if s.chosenMB > h.MemoryMB && s.setsMaxMemory(h) {
			return fmt.Errorf("%s: it has only %d MB of memory, and maxmemory would be %d MB. Choose less by --maxmemory", h.Name, h.MemoryMB, s.chosenMB)
		}
		if s.MaxMemoryMB > 0 && s.MaxMemoryMB <= h.UsedMemoryMB {
			return fmt.Errorf("%s: its Redis uses %d MB, so with a maxmemory of %d MB it would refuse all new jobs", h.Name, h.UsedMemoryMB, s.MaxMemoryMB)
		}
	}
	for _, h := range s.all.where(func(h Host) bool { return h.Installed == "" && !isPrivate(h.Address()) }) {
		s.plan.warn("%s is no private address: close the ports of %s to all but your own machines", h.Address(), h.Name)
	}
	s.limitMB, err = s.plan.checkSizes(s.servers, s.chosenMB, s.setsMaxMemory, s.source.Installed == "")
	return err
}

// setsMaxMemory reports whether the plan sets maxmemory on a host. With --maxmemory that is true for all. Without
// the flag, a new machine gets the value that the operator once chose for the other machines.
func (s *applyPlanner) setsMaxMemory(h Host) bool {
	return s.MaxMemoryMB > 0 || s.chosenMB > 0 && h.ChosenLimitMB == 0
}

// checkCopies refuses to create a master that may lack data. That would be an empty master although a move was
// interrupted or backups exist, or a replica that holds the only copy. The operator can allow the latter with
// --from-last-copy.
func (s *applyPlanner) checkCopies() error {
	former := s.servers.where(func(h Host) bool { return h.HasFormerData })
	switch {
	case len(s.withData) == 0 && s.all.isMoving():
		return errors.New("a move from one Redis was interrupted: repeat it with --move-from")
	case len(s.withData) == 0 && len(former) > 0:
		return fmt.Errorf(`%s: no machine has data, but it keeps former ones. Run "kelpie machines restore", or repeat it if it was interrupted. `+
			"To begin empty, delete kept-* and backups in /var/lib/kelpie-redis on %s", former[0].Name, former.names())
	case len(s.withData) != 1 || !s.withData[0].IsReplica:
		return nil
	case !s.FromLastCopy:
		return fmt.Errorf(`%s has the only copy of the data, and may lack the last writes. If both other machines are lost, run "kelpie machines apply --from-last-copy"`, s.withData[0].Name)
	}
	s.plan.Question = fmt.Sprintf("%s has the only copy of the data, and may lack the last writes. Make it the master?", s.withData[0].Name)
	return nil
}

// upgrade adds the steps that give installed hosts the operator's package. While a master serves, the new program
// first checks the settings on all these hosts, and only then are they upgraded one at a time.
func (s *applyPlanner) upgrade() error {
	isDown := s.all.isDown()
	due := s.dueForUpgrade(s.all)
	if isDown && len(due) > 0 && !s.IgnoreFailing {
		return errors.New(`no master serves, so no node can show that it works; "kelpie machines" says why. If the release is the cause, add --ignore-failing`)
	}
	for _, h := range due {
		if err := checkPackage(h, *s.Given); err != nil {
			return err
		}
		if !isDown && s.needsTrial(h) {
			s.plan.add(s.trial(h))
		}
	}
	for _, h := range due {
		if isDown {
			s.upgradeAtOnce(&s.plan, h)
		} else {
			s.upgradeInTurn(&s.plan, h, !s.IgnoreFailing)
		}
	}
	return nil
}

// installPackages installs Kelpie and Redis where they are missing, and checks that the three machines have the
// same release series of Redis.
func (s *applyPlanner) installPackages() error {
	for _, h := range s.all {
		// A host whose node has used another Redis so far gets the operator's package here, before that node starts
		// again.
		isOutdated := s.Upgrades && !h.IsConfigured && s.differs(h)
		if h.Version == "" && !(s.Upgrades && h.IsConfigured) || isOutdated {
			step, err := s.install(&s.plan, h, s.all)
			if err != nil {
				return err
			}
			s.plan.add(step)
		}
		if h.IsServer && !h.HasRedis {
			s.plan.add(h.step("install Redis", scripts.InstallRedis))
		}
	}
	if len(s.withData) == Servers { // skip the check, because the versions differ during an upgrade of Debian
		return nil
	}
	for _, h := range s.servers[1:] {
		s.compareRedis(h, "eq", s.servers[0], "use the same release of Debian on all three")
	}
	return nil
}

// isSecure reports whether the installation uses TLS or, if it is new, will use TLS.
func (s *applyPlanner) isSecure() bool {
	if s.source.Installed != "" {
		return s.source.IsSecure
	}
	return !s.Plain
}

// checkTLS warns of a rotation or a move to TLS that is unfinished, or that a host has missed. If a move was
// interrupted while it switched Redis to TLS, checkTLS completes that switch.
func (s *applyPlanner) checkTLS() error {
	if s.isSecure() && s.Plain {
		s.plan.warn("the machines use TLS, and nothing turns it off")
	}
	s.plan.Warnings = append(s.plan.Warnings, s.all.missedRotation()...)
	if open := s.all.openChange(); open != "" {
		s.plan.warn("%s", open)
	}
	if move := (change{Plan: &s.plan, id: s.all.changeID(), servers: s.servers.where(Host.hasCopy)}); move.isSwitching() {
		// If a machine died during the switch, its successor cannot copy the data while only some use TLS.
		move.switchRedis()
	}
	return nil
}

func (s *applyPlanner) compareRedis(h Host, operator string, other Host, advice string) {
	s.plan.add(h.step("use its Redis", scripts.CompareRedis, operator, other.Name, advice).reading(other.output(scripts.PrintRedisSeries)).quiet())
}

// replaceData configures the hosts that are not configured yet. For a restore or a move from one Redis, it also
// tests the new data on the first machine, and stops whatever serves the present data. startRedis then creates the
// new master.
func (s *applyPlanner) replaceData() error {
	switch {
	case !s.hasNewMaster:
		s.configure()
	case s.MoveFrom != nil:
		s.leaveOldRedis()
		s.configure()
	case s.source.Name == s.servers[0].Name:
		s.tryBackup()
		s.configure()
		s.stopForRestore()
	default: // the first machine must be configured first, because the test of the backup needs the key prefix
		s.configure()
		s.tryBackup()
		s.stopForRestore()
	}
	return nil
}

// configure creates the passwords on the source unless it is configured already, and copies the source's passwords
// and settings to each host that is not configured.
func (s *applyPlanner) configure() {
	machines := strings.Join(s.all.machines(), " ")
	if address := s.source.Address(); !s.source.IsConfigured {
		what, mode := "make the passwords and a token, and configure "+address, "plain"
		if s.isSecure() {
			what, mode = "make the passwords, the certificates and a token, and configure "+address, "tls"
		}
		if s.source.Installed != "" {
			what = "keep the passwords, and configure " + address
		}
		s.plan.add(s.source.step(what, scripts.ConfigureFirst, machines, address, fmt.Sprint(s.limitMB), mode))
	}
	for _, h := range s.all.where(func(h Host) bool { return !h.IsConfigured && h.Name != s.source.Name }) {
		what := fmt.Sprintf("copy the passwords and settings of %s, and configure %s", s.source.Name, h.Address())
		settings := s.source.output(append([]string{scripts.PrintSettings, h.role(), h.Address()}, s.servers.disputedTokens(s.source)...)...)
		s.plan.add(h.step(what, scripts.CopySettings, machines, h.Address(), h.role()).reading(settings))
	}
}

// startRedis starts Redis, the Sentinel and the keeper on all three machines. If fewer than two machines have data,
// the plan decides which machine is the master. If two have data, the empty machine asks their Sentinels instead.
func (s *applyPlanner) startRedis() error {
	master := slices.Concat(s.withData, s.servers)[0]
	switch {
	case s.hasNewMaster:
		s.plan.add(master.step("create a master from "+s.origin(), scripts.RestoreMaster, s.backupID()).printing(Shown))
	case len(s.withData) == 0:
		s.plan.add(master.step("create an empty master", scripts.InitRedis, master.Address()))
	case len(s.withData) == 1 && master.IsReplica:
		s.plan.add(master.step("make its Redis the master", scripts.MakeMaster))
	}
	for _, h := range s.servers {
		if len(s.withData) < 2 && h.Name != master.Name {
			s.plan.add(h.step("prepare a replica of "+master.Address(), scripts.InitRedis, master.Address()))
		}
		s.plan.add(h.step("run Redis, the Sentinel and the keeper", scripts.RunRedis))
	}
	limit := func(hosts Hosts) {
		for _, h := range hosts.where(s.setsMaxMemory) {
			s.plan.add(h.step(fmt.Sprintf("set maxmemory to %d MB", s.chosenMB), scripts.SetMaxmemory, fmt.Sprint(s.chosenMB)))
		}
	}
	// A complete installation gets its maxmemory before the wait for the replicas, because a full Redis may need
	// the memory to recover. Otherwise it is set after the wait, because a new Redis does not answer yet.
	isComplete := len(s.withData) == Servers
	if isComplete {
		limit(s.servers)
	}
	s.forgetOld()
	s.plan.add(s.source.AwaitReserve())
	if !isComplete {
		limit(s.servers)
	}
	return nil
}

// startNodes starts the nodes. Running nodes that get new settings come last, so that new hosts have shown by then
// that a node starts with these settings.
func (s *applyPlanner) startNodes() error {
	for _, h := range s.all.where(func(Host) bool { return s.Restore != nil }) {
		s.plan.add(Step{Host: h.Name, What: "start a node with its settings", Action: CheckSettings, File: File{Path: scripts.SettingsFile}}.quiet())
	}
	for _, h := range s.all.where(func(h Host) bool { return !s.reloads(h) }) {
		s.plan.add(h.runNodes())
	}
	for _, h := range s.all.where(s.reloads) {
		s.rollOutSettings(h)
		s.plan.add(h.runNodes().quiet())
	}
	for _, h := range s.servers {
		s.plan.add(h.shareNotify())
	}
	return nil
}

// shareNotify returns the step that copies the URL of the setting notify to where the keeper may read it, or
// removes the copy. The keeper uses that URL to report that no node runs, so the step must come after the nodes
// have started. Release 1.9 lacks the command, and exits with 2.
func (h Host) shareNotify() Step {
	return h.step("give the keeper the setting notify", "sh", "-c", "kelpie machines share-notify || [ $? = 2 ]").quiet()
}

func (h Host) runNodes() Step { return h.step("run the node", h.onUnits(scripts.RunNodes)...) }

func (h Host) checkInstallation(all Hosts) Step {
	return h.step("check the installation", scripts.CheckInstallation, fmt.Sprint(len(all))).as(Wait)
}

// finish checks the installation, and prints the variables for applications. It deletes the notes of a restore or a
// move last, so that after an interruption the repeated command still knows what it continues.
func (s *applyPlanner) finish() error {
	first, moves := s.servers[0], s.MoveFrom != nil || s.all.isMoving()
	if moves {
		s.plan.add(first.step("let the moved queues run", scripts.ResumeRestored))
	}
	if s.Replace != nil {
		s.plan.add(s.source.step("forget the old node", scripts.ForgetLostNode, s.Replace.Old[strings.LastIndex(s.Replace.Old, "@")+1:]).quiet())
	}
	if s.replacing != nil || s.Replace != nil || s.all.HaveBadCertificates() {
		s.plan.add(s.all.updateAgents()...)
	}
	if hasNewHost := slices.ContainsFunc(s.all, func(h Host) bool { return !h.IsConfigured }); hasNewHost && s.source.Agent.Host != "" {
		s.plan.add(s.source.step("look for lines without an agent", "kelpie", "machines", "agent", "missing").as(Wait).printing(Shown).quiet())
	}
	check := s.source.checkInstallation(s.all)
	if s.Restore == nil { // after a restore, "kelpie doctor" would warn of the loss of data that the operator asked for
		check = check.printing(Shown).quiet()
	}
	scheme := s.all.Scheme()
	if !s.source.IsConfigured && s.isSecure() {
		scheme = "https"
	}
	s.plan.add(check, s.source.printVariables(scheme))
	if (s.Upgrades || slices.ContainsFunc(s.all, s.reloads)) && s.all.IsComplete() {
		s.plan.warnOfOtherNodes(s.all)
	}
	endRestore := first.step("end the restore", scripts.Forget, "restore", "backup.rdb").quiet()
	if s.Restore != nil || first.Restore != "" {
		s.plan.add(endRestore)
	}
	if s.Restore != nil {
		s.plan.Held = []Step{s.source.printVariables(scheme), endRestore}
	}
	for _, h := range s.servers.where(func(Host) bool { return moves }) {
		s.plan.add(h.step("end the move", scripts.Forget, moving).quiet())
	}
	return nil
}

func (h Host) printVariables(scheme string) Step {
	return h.step("read the variables", scripts.PrintVariables, scheme).as(Wait).printing(Result).quiet()
}

// Scheme returns "https" if the node of one of the three machines has a certificate, and otherwise "http".
func (all Hosts) Scheme() string {
	if len(all.Servers().where(func(h Host) bool { return h.HasTLS })) > 0 {
		return "https"
	}
	return "http"
}
