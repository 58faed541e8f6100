package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Apply makes the hosts a whole installation.
type Apply struct {
	Packages
	IgnoreFailing bool
	MaxMemoryMB   int64 // 0 leaves it
	FromLastCopy  bool  // a replica with the only copy becomes the master
	Restore       *Restore
	MoveFrom      *Host // of the old Redis
	Replace       *Replace
	Settings      map[string]Settings // by host; the others keep theirs
	Plain, TLS    bool                // what a new installation must be; without either it gets TLS
}

// applyPlanner is the state of Apply.Plan.
type applyPlanner struct {
	Apply
	plan              Plan
	all, servers      Hosts
	source            Host  // of passwords and settings
	withData          Hosts // of the servers, when Redis starts
	hasNewMaster      bool  // from a backup or from the old Redis
	replacing         *replacement
	limitMB, chosenMB int64 // for maxmemory, by the disks and by the operator
}

// Plan returns the steps. It changes no data, passwords or settings that exist, unless it is asked to.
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
	// A bad release may keep the reserve from being whole, so a complete installation gets its package first.
	// So does one that replaces a machine.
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

// setsMaxMemory gives a new machine the value that the operator has chosen for the others.
func (s *applyPlanner) setsMaxMemory(h Host) bool {
	return s.MaxMemoryMB > 0 || s.chosenMB > 0 && h.ChosenLimitMB == 0
}

// checkCopies refuses to make a master that may lack data, unless the operator agrees.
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

func (s *applyPlanner) installPackages() error {
	for _, h := range s.all {
		// A node that comes from another Redis gets the package of the operator before it starts again.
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
	if len(s.withData) == Servers { // their versions differ during an upgrade of Debian
		return nil
	}
	for _, h := range s.servers[1:] {
		s.compareRedis(h, "eq", s.servers[0], "use the same release of Debian on all three")
	}
	return nil
}

// isSecure reports that the installation has TLS, or gets it as a new one.
func (s *applyPlanner) isSecure() bool {
	if s.source.Installed != "" {
		return s.source.IsSecure
	}
	return !s.Plain
}

func (s *applyPlanner) checkTLS() error {
	if s.isSecure() && s.Plain {
		s.plan.warn("the machines use TLS, and nothing turns it off")
	}
	s.plan.Warnings = append(s.plan.Warnings, s.all.missedRotation()...)
	if open := s.all.openChange(); open != "" {
		s.plan.warn("%s", open)
	}
	if move := (change{Plan: &s.plan, id: s.all.changeID(), servers: s.servers.where(Host.hasCopy)}); move.isSwitching() {
		move.switchRedis() // a machine may have died within it, and half plain ones cannot fill its successor
	}
	return nil
}

func (s *applyPlanner) compareRedis(h Host, operator string, other Host, advice string) {
	s.plan.add(h.step("use its Redis", scripts.CompareRedis, operator, other.Name, advice).reading(other.output(scripts.PrintRedisSeries)).quiet())
}

// replaceData configures the hosts. A restore and a move also make a new master on the first.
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
	default: // the trial needs the prefix of the others
		s.configure()
		s.tryBackup()
		s.stopForRestore()
	}
	return nil
}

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

// startRedis names the master if fewer than two copies exist. Beside two, an empty machine asks their Sentinels.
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
	// Full servers may need the memory to get well. A new one does not answer yet.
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

// startNodes comes last to the running nodes that get other settings, so that new hosts have accepted theirs before.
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

// shareNotify copies the URL of the setting notify to where the keeper may read it, or removes the copy. It comes after
// the nodes have started, because the keeper would report that none runs. Release 1.9 lacks the command, and exits with 2.
func (h Host) shareNotify() Step {
	return h.step("give the keeper the setting notify", "sh", "-c", "kelpie machines share-notify || [ $? = 2 ]").quiet()
}

func (h Host) runNodes() Step { return h.step("run the node", h.onUnits(scripts.RunNodes)...) }

func (h Host) checkInstallation(all Hosts) Step {
	return h.step("check the installation", scripts.CheckInstallation, fmt.Sprint(len(all))).as(Wait)
}

// finish deletes the notes last, so that a repeat knows what it continues.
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
	if s.Restore == nil { // else the doctor would warn of the loss that was asked for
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

// Scheme returns that of the nodes' HTTP.
func (all Hosts) Scheme() string {
	if len(all.Servers().where(func(h Host) bool { return h.HasTLS })) > 0 {
		return "https"
	}
	return "http"
}
