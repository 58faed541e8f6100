package crontab

import (
	"fmt"
	"regexp"
	"strings"
)

var reference = regexp.MustCompile(`\$\{?[A-Za-z_]\w*|^~/`)

func warnOfSetting(name, value string) string {
	switch {
	case name == "CRON_TZ":
		return "CRON_TZ sets the zone, but Debian's cron has ignored it; so the times change"
	case reference.MatchString(value):
		return fmt.Sprintf("%.40s keeps its $ or ~ as text: a crontab expands no variables", name)
	}
	return ""
}

var (
	quoted       = regexp.MustCompile(`\\.|'[^']*'|"(\\.|[^"\\])*"|\s#.*`) // or a comment
	pipe         = regexp.MustCompile(`[^|]\|\s*([^|\s]+)[^|]*$`)
	redirectsAll = regexp.MustCompile(`[^2&]>.*2>|2>[^&].*>|&>`)
	testAndJob   = regexp.MustCompile(`^(\[|test)\s[^|;]*&&[^|;]*$`)
)

// warnOfCommand names what works, but probably not as its author thinks.
func warnOfCommand(l Line, sort Sort) (all []string) {
	bare := quoted.ReplaceAllString(l.Command, "x")
	shell, _ := l.Getenv("SHELL")
	isOpen := strings.ContainsAny(bare, `"'`) || strings.Count(bare, "(") > strings.Count(bare, ")") || strings.Count(bare, "`")%2 == 1
	if isOpen && l.Input != "" {
		return []string{`the command ends at its first %, which leaves a quote or bracket open; write \%`}
	}
	first, _ := cutWord(l.Command)
	if first != "" && strings.Trim(first, "0123456789*/,-?") == "" {
		all = append(all, "the command begins with "+first+", but a line has only five fields for its times, and none for seconds")
	}
	if first == "root" && sort != System {
		all = append(all, "root is read as the command: only a file in a folder cron.d has a column for the user")
	}
	if testAndJob.MatchString(bare) {
		all = append(all, `the run fails whenever the test is false; write "if TEST; then JOB; fi"`)
	}
	if m := pipe.FindStringSubmatch(bare); m != nil && !strings.Contains(l.Command, "pipefail") {
		all = append(all, fmt.Sprintf(`only %.40s can fail the run; with SHELL=/bin/bash, begin the command with "set -o pipefail;"`, m[1]))
	}
	switch {
	case strings.Contains(bare, "&>") && (shell == "" || shell == "/bin/sh"):
		all = append(all, "Debian's sh reads &> as the start of a background process, so the run never fails; write >FILE 2>&1")
	case redirectsAll.MatchString(bare):
		all = append(all, "all output is redirected, so Kelpie cannot show why a run has failed")
	}
	return all
}
