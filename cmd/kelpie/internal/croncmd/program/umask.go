package program

import (
	"cmp"
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
)

// This file gives a program the umask that it would have under cron. The umask decides the rights of the files
// that the program creates.
//
// Cron passes on its own umask, usually 022, unless its rules for PAM name the module pam_umask, as they do on
// Debian 13 and Ubuntu. Suppose that /etc/login.defs says "UMASK 027" there. An entry of root then gets 027. An
// entry of the user deploy, whose primary group is also called deploy, gets 007: the module's option usergroups
// gives such a group the rights of the owner.

// umaskMu is held while the umask of this process is changed for a moment.
var umaskMu sync.Mutex

// ownUmask returns the umask with which the agent was started.
var ownUmask = sync.OnceValue(func() int {
	umaskMu.Lock()
	defer umaskMu.Unlock()
	own := syscall.Umask(0o077) // the only way to read it is to set it
	syscall.Umask(own)
	return own
})

// startWithUmask starts cmd. Go cannot set the umask of a child, so the child inherits it from this process. That
// does not open up the files that the agent creates meanwhile, because their modes have rights only for the owner.
func startWithUmask(cmd *exec.Cmd, umask int) error {
	umaskMu.Lock()
	defer umaskMu.Unlock()
	own := syscall.Umask(umask)
	defer syscall.Umask(own)
	return cmd.Start()
}

// umask returns the umask for the entry l, whose user is u.
func (p PAM) umask(l crontab.Line, u User) int {
	mask := ownUmask()
	if p.hasCronie() && l.NamesUser && u.ID == 0 { // cronie does not call PAM for these entries
		return mask
	}
	for _, options := range p.umaskRules(p.rulesOfCron(), 0) {
		given := valueAfter("umask=", options)
		mask = parseUmask(cmp.Or(given, p.setting("login.defs", "UMASK"), p.setting("default/login", "UMASK")), mask)
		if p.usesUserGroups(options) && u.ID != 0 && hasOwnGroup(l.User) {
			const groupBits = 0o070
			mask = mask&^groupBits | mask>>3&groupBits
		}
		mask = parseUmask(valueAfter("umask=", strings.Split(u.Comment, ",")), mask)
	}
	return mask
}

// rulesOfCron returns the name of the file in /etc/pam.d with the rules for cron. If cron is not installed, it
// returns the file that cron's rules would include, so that removing cron does not change the umask of entries.
func (p PAM) rulesOfCron() string {
	for _, name := range []string{"cron", "crond", "common-session-noninteractive"} {
		if p.has("pam.d/" + name) {
			return name
		}
	}
	return "system-auth"
}

// umaskRules returns the options of each rule for pam_umask in a file of /etc/pam.d and in the files that it
// includes. depth is the number of includes that have led to this file.
func (p PAM) umaskRules(file string, depth int) (rules [][]string) {
	const maxDepth = 8 // ends a file that includes itself
	if depth > maxDepth {
		return nil
	}
	lines, _ := p.lines("pam.d/" + strings.TrimPrefix(file, "/etc/pam.d/")) // a file that cannot be read has no rules
	for _, line := range lines {
		words := strings.Fields(line)
		module := slices.IndexFunc(words, func(word string) bool { return filepath.Base(word) == "pam_umask.so" })
		switch {
		case len(words) >= 2 && words[0] == "@include":
			rules = append(rules, p.umaskRules(words[1], depth+1)...)
		case len(words) < 3 || !strings.EqualFold(strings.TrimPrefix(words[0], "-"), "session"):
		case words[1] == "include" || words[1] == "substack":
			rules = append(rules, p.umaskRules(words[2], depth+1)...)
		case module >= 0:
			rules = append(rules, words[module+1:])
		}
	}
	return rules
}

// usesUserGroups reports whether a rule with these options has the option usergroups. Its default depends on
// how the distribution has built the module.
func (p PAM) usesUserGroups(options []string) bool {
	for _, option := range slices.Backward(options) {
		if option == "usergroups" || option == "nousergroups" {
			return option == "usergroups"
		}
	}
	if p.isLike("ubuntu") {
		return valueAfter("umask=", options) == "" && strings.EqualFold(p.setting("login.defs", "USERGROUPS_ENAB"), "yes")
	}
	version, _ := p.lines("debian_version") // such as 13.1, or forky/sid; other distributions lack the file
	if len(version) == 0 {
		return false
	}
	major, _, _ := strings.Cut(version[0], ".")
	number, err := strconv.Atoi(major)
	return err != nil || number >= 13
}

// setting returns the value of the first line "NAME VALUE" or "NAME=VALUE" of a file, or "".
func (p PAM) setting(file, name string) string {
	lines, _ := p.lines(file) // a file that cannot be read sets nothing
	for _, line := range lines {
		if words := strings.Fields(strings.Replace(line, "=", " ", 1)); len(words) >= 2 && strings.EqualFold(words[0], name) {
			return words[1]
		}
	}
	return ""
}

// valueAfter returns the rest of the last word that begins with prefix, in upper or lower case, or "".
func valueAfter(prefix string, words []string) string {
	for _, word := range slices.Backward(words) {
		if value, ok := strings.CutPrefix(strings.ToLower(word), prefix); ok {
			return value
		}
	}
	return ""
}

// parseUmask reads an octal number. If text is no such number, it returns the argument "former".
func parseUmask(text string, former int) int {
	mask, err := strconv.ParseUint(strings.TrimSpace(text), 8, 16)
	if err != nil {
		return former
	}
	return int(mask & 0o777)
}

// hasOwnGroup reports whether a user's primary group has the name of the user. If the host cannot tell, the
// answer is no, which leads to the stricter umask.
func hasOwnGroup(name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpTimeout)
	defer cancel()
	group, err := ask(ctx, "id", "-gn", name)
	return err == nil && strings.TrimSpace(string(group)) == name
}
