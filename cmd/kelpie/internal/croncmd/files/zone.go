package files

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"time"
)

// Cron reads the times of a crontab in the host's time zone. In Kelpie a node computes these times, so a schedule
// must carry the name of that zone, such as Europe/Berlin. Go does not tell the name of the local zone, so it is
// taken from the variable TZ or from the files in /etc.

var zoneInPath = regexp.MustCompile(`zoneinfo[^/]*/(?:posix/|right/)?(.+)`)

// Zone returns the name of the host's time zone, or "" if it has none that a node would know.
func Zone() string {
	if name, isSet := os.LookupEnv("TZ"); isSet && !strings.Contains(name, "/etc/localtime") {
		return knownZone(cmp.Or(strings.TrimPrefix(name, ":"), "UTC"))
	}
	return zoneIn("/etc")
}

func knownZone(name string) string {
	if m := zoneInPath.FindStringSubmatch(name); m != nil {
		name = m[1]
	}
	if _, err := time.LoadLocation(name); err != nil {
		return ""
	}
	return name
}

// zoneIn returns the name of the time zone that the folder etc sets, or "" if the name is unknown. Usually
// localtime is a link whose target contains the name. In a container it is often a copy. The name then comes
// from the file timezone, but only if that zone has the same offsets as localtime, today and in six months.
func zoneIn(etc string) string {
	if target, err := os.Readlink(etc + "/localtime"); err == nil && knownZone(target) != "" {
		return knownZone(target)
	}
	data, err := os.ReadFile(etc + "/localtime")
	if err != nil {
		return "UTC"
	}
	text, _ := os.ReadFile(etc + "/timezone") // many systems lack it
	name := cmp.Or(strings.TrimSpace(string(text)), "UTC")
	local, localErr := time.LoadLocationFromTZData("", data)
	named, namedErr := time.LoadLocation(name)
	if localErr != nil || namedErr != nil {
		return ""
	}
	for _, at := range []time.Time{time.Now(), time.Now().AddDate(0, 6, 0)} {
		if at.In(local).Format("-0700") != at.In(named).Format("-0700") {
			return ""
		}
	}
	return name
}
