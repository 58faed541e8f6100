package program

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// PAM imitates what cron gets from the Pluggable Authentication Modules, such as the variables of /etc/environment,
// so that a command sees the same environment after its move from cron. A static program cannot load these modules.
// Starting the command through su or runuser would not help, because they use other modules than cron. So the agent
// reads the files of the modules itself.
type PAM struct{ Etc string } // the folder /etc

// Variables returns NAME=VALUE for the variables of /etc/environment and /etc/default/locale. A later
// entry wins. After an error the list still has the variables of the files that could be read.
//
// cronie, the cron of RHEL, passes on the locale of its own process, which systemd takes from /etc/locale.conf. So
// on its hosts the list also has the variables of that file, and begins with the agent's own locale in case the
// file is missing.
func (p PAM) Variables() (env []string, failure error) {
	files := []string{"environment", "default/locale"}
	if p.hasCronie() {
		env = slices.DeleteFunc(os.Environ(), func(setting string) bool { return !localeName.MatchString(NameOf(setting)) })
		files = append(files, "locale.conf")
	}
	for _, name := range files {
		lines, err := p.lines(name)
		if failure == nil {
			failure = err
		}
		for _, line := range lines {
			env = applyVariable(env, line)
		}
	}
	setByCron := []string{"HOME", "SHELL", "LOGNAME"}
	if !p.isLike("ubuntu") { // Ubuntu starts cron with -P, so that it sets no PATH
		setByCron = append(setByCron, "PATH")
	}
	return slices.DeleteFunc(env, func(setting string) bool { return slices.Contains(setByCron, NameOf(setting)) }), failure
}

var localeName = regexp.MustCompile(`^(LANG|LANGUAGE|LC_[A-Z]+)$`)

// userVariables returns the variables in which cron names the user of an entry. A crontab cannot change them.
// Debian's cron sets no USER, but cronie and the cron of Alpine do.
func (p PAM) userVariables(name string) []string {
	if p.hasCronie() || p.isLike("alpine") {
		return []string{"LOGNAME=" + name, "USER=" + name}
	}
	return []string{"LOGNAME=" + name}
}

// NameOf returns the NAME of NAME=VALUE.
func NameOf(setting string) string {
	name, _, _ := strings.Cut(setting, "=")
	return name
}

var variableName = regexp.MustCompile(`^\w+$`)

// applyVariable reads a line as pam_env does. That module expands nothing, drops a quote only at the
// ends of a value, and takes a name without a value as an order to unset the variable.
func applyVariable(env []string, line string) []string {
	name, value, hasValue := strings.Cut(strings.TrimPrefix(line, "export "), "=")
	if !variableName.MatchString(name) {
		return env
	}
	env = slices.DeleteFunc(env, func(setting string) bool { return NameOf(setting) == name })
	if !hasValue {
		return env
	}
	if strings.IndexAny(value, `"'`) == 0 {
		value = value[1:]
		if strings.HasSuffix(value, `"`) || strings.HasSuffix(value, "'") {
			value = value[:len(value)-1]
		}
	}
	return append(env, name+"="+value)
}

// lines returns the lines of a file without comments, indentation and empty lines. A missing file has none.
func (p PAM) lines(name string) (lines []string, _ error) {
	path := filepath.Join(p.Etc, name)
	content, err := os.ReadFile(path)
	content = plaintext.Decode(content)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, cli.FileError(err))
	case bytes.ContainsRune(content, 0):
		return nil, fmt.Errorf("%s: has NUL bytes, so it is no text; save it as UTF-8", path)
	}
	begun := "" // the text so far of a line that is continued with a backslash
	for _, line := range strings.FieldsFunc(string(content), func(r rune) bool { return r == '\n' || r == '\r' }) {
		line, _, hasComment := strings.Cut(line, "#")
		if part, goesOn := strings.CutSuffix(strings.TrimRight(line, " \t"), `\`); goesOn && !hasComment {
			begun += part
		} else if strings.TrimSpace(line) != "" {
			lines, begun = append(lines, strings.TrimLeft(begun+line, " \t")), ""
		}
	}
	return lines, nil
}

func (p PAM) has(name string) bool {
	_, err := os.Stat(filepath.Join(p.Etc, name))
	return err == nil
}

// isLike reports whether the host runs one of these distributions, or a derivative.
func (p PAM) isLike(distributions ...string) bool {
	lines, _ := p.lines("os-release") // without the file, the host counts as Debian
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		ids := strings.Fields(strings.Trim(value, `"' `))
		isID := name == "ID" || name == "ID_LIKE"
		if isID && slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(distributions, id) }) {
			return true
		}
	}
	return false
}

// hasCronie reports whether the host's cron is cronie, as on RHEL, or would be if cron were installed.
func (p PAM) hasCronie() bool {
	return p.has("pam.d/crond") || p.isLike("rhel", "fedora", "suse", "arch")
}

// Warnings names the limits and variables that PAM gives a user's entries under cron, but that the agent does
// not apply.
func (p PAM) Warnings(name string, u User) (all []string) {
	more, _ := os.ReadDir(filepath.Join(p.Etc, "security/limits.d")) // many hosts lack the folder
	files := []string{"security/limits.conf"}
	for _, entry := range more {
		if strings.HasSuffix(entry.Name(), ".conf") {
			files = append(files, "security/limits.d/"+entry.Name())
		}
	}
	for _, file := range files {
		lines, _ := p.lines(file) // these are only warnings
		var limits []string
		for _, line := range lines {
			if words := strings.Fields(line); len(words) >= 4 && isInDomain(words[0], name, u) {
				limits = append(limits, words[2]+" "+words[3])
			}
		}
		if limits != nil {
			all = append(all, fmt.Sprintf("Kelpie does not apply the limits that %s has for %s (%s); set them in the command, as in \"ulimit -n 4096 && JOB\" or \"prlimit --nproc=500 JOB\"",
				filepath.Join(p.Etc, file), name, strings.Join(slices.Compact(limits), ", ")))
		}
	}
	if lines, _ := p.lines("security/pam_env.conf"); len(lines) > 0 {
		all = append(all, fmt.Sprintf("Kelpie does not read %s; set its variables in the crontab", filepath.Join(p.Etc, "security/pam_env.conf")))
	}
	return all
}

// isInDomain reads the first column of limits.conf: a user, *, @GROUP, or a range of ids such as 1000: or @100:199.
// As on Debian, root has only the limits that name it.
func isInDomain(domain, name string, u User) bool {
	ids := []uint32{uint32(u.ID)}
	group, isGroup := strings.CutPrefix(domain, "@")
	if isGroup {
		ids = u.Groups
	}
	low, high, isRange := strings.Cut(group, ":")
	switch {
	case domain == name:
		return true
	case u.ID == 0:
		return false
	case isRange:
		return slices.ContainsFunc(ids, func(id uint32) bool { return isInRange(int(id), low, high) })
	case isGroup:
		found, err := user.LookupGroup(group)
		isUnknown := err != nil // the group may be in LDAP
		return isUnknown || slices.ContainsFunc(ids, func(id uint32) bool { return fmt.Sprint(id) == found.Gid })
	}
	return domain == "*"
}

func isInRange(id int, low, high string) bool {
	from, lowErr := strconv.Atoi(low)
	to, highErr := strconv.Atoi(high)
	if lowErr != nil { // :1000 means exactly this id
		return id == to
	}
	return id >= from && (highErr != nil || id <= to)
}
