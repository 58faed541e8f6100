package report

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

const hidden = "[hidden]"

// secrets match a secret after their first group.
var secrets = []*regexp.Regexp{
	regexp.MustCompile(`(klp_|klq_|whsec_|sha256:)[\w+/=.-]+`),
	regexp.MustCompile(`(://)[^/\s"]+@`),
	regexp.MustCompile(`(?i)((?:password|secret|token)=)[^&\s"]+`),
	regexp.MustCompile(`(\.ya?ml:\d+:\d+: ).*`), // a fault of a setting quotes its value
	regexp.MustCompile(`(?m)^((?:masterauth|requirepass|tls-\S*pass|sentinel sentinel-pass|sentinel auth-pass \S+) ).*`),
}

var userPassword = regexp.MustCompile(`( [>#])\S+`)

// hider returns a function that hides what looks like a secret, and the words of known.
func hider(known string) func(string) string {
	const shortest = 8
	var pairs []string
	for _, word := range strings.Fields(known) {
		if len(word) >= shortest {
			pairs = append(pairs, word, hidden)
		}
	}
	replacer := strings.NewReplacer(pairs...)
	return func(text string) string {
		text = replacer.Replace(text)
		for _, secret := range secrets {
			text = secret.ReplaceAllString(text, "${1}"+hidden)
		}
		return text
	}
}

// quotesJobs matches the checks of "kelpie doctor" that may quote the error of a job.
var quotesJobs = regexp.MustCompile(`^(needs you|notifications|schedules|outbox)`)

// cleaners are for the files that may have text of users.
var cleaners = map[string]func(string) string{
	"node.log":     byLine(nodeLine),
	"redis.log":    byLine(redisLine),
	"sentinel.log": byLine(redisLine),

	"users.acl": byLine(userLine), "sentinel.acl": byLine(userLine), "redis.conf": byLine(userLine), "sentinel.conf": byLine(userLine),

	"nodes.json": byObject(func(o object) { delete(o, "error") }),
	"settings.json": byObject(func(o object) {
		if o["setting"] == "command" && o["value"] != "" { // its arguments may have secrets
			o["value"] = hidden
		}
	}),
	"doctor.json": byObject(func(o object) {
		if check, _ := o["check"].(string); quotesJobs.MatchString(check) && o["status"] != "ok" {
			o["found"], o["advice"] = hidden, hidden
		}
	}),
}

// byLine drops the lines for which clean returns "".
func byLine(clean func(string) string) func(string) string {
	return func(text string) string {
		var kept strings.Builder
		for line := range strings.Lines(text) {
			if line = clean(strings.TrimSuffix(line, "\n")); line != "" {
				kept.WriteString(line + "\n")
			}
		}
		return kept.String()
	}
}

type object = map[string]any

// byObject changes each object of a JSON text. Text that is no JSON is dropped.
func byObject(change func(object)) func(string) string {
	var walk func(any)
	walk = func(value any) {
		switch v := value.(type) {
		case []any:
			for _, item := range v {
				walk(item)
			}
		case object:
			change(v)
			for _, field := range v {
				walk(field)
			}
		}
	}
	return func(text string) string {
		value := decode(text)
		if value == nil {
			return ""
		}
		walk(value)
		clean, _ := json.MarshalIndent(value, "", "  ") // it came from JSON
		return string(clean) + "\n"
	}
}

// decode returns nil for text that is no JSON. It keeps large numbers exact.
func decode(text string) (value any) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&value)
	return value
}

func userLine(line string) string {
	if strings.HasPrefix(strings.TrimLeft(line, "# \t"), "user ") {
		return userPassword.ReplaceAllString(line, "${1}"+hidden)
	}
	return line
}

var (
	journalLine = regexp.MustCompile(`^(\S+ \S+ ([^\s\[]+)\[\d+\]: )(.*)`)
	stackLine   = regexp.MustCompile(`^(goroutine \d+ |\s*/?\S+\.go:\d+|kelpie: )`)
	errorCode   = regexp.MustCompile(`^(exit|answer) \d{1,3}\b`)
	redisNormal = regexp.MustCompile(`^(\d+:[CMSX] \d\d \w+ \d{4} |\d+:signal-handler |kelpie-redis: )`)
	redisQuotes = regexp.MustCompile(`(?i)argv\[|query buffer|qbuf|protocol error|latest backlog|== critical ==|key '|script`)
)

// redisLine drops the reports of crashes and of wrong commands, which quote data.
func redisLine(line string) string {
	m := journalLine.FindStringSubmatch(line)
	if m != nil && (m[2] == "systemd" || redisNormal.MatchString(m[3]) && !redisQuotes.MatchString(m[3])) {
		return line
	}
	return ""
}

var (
	// jobFields show that a line is about the work of users.
	jobFields = []string{"job", "jobs", "kind", "flow", "schedule", "row", "rows", "group", "url", "outbox"}
	// safeFields are kept in such a line.
	safeFields = []string{"level", "time", "message", "node", "session", "component", "queue", "kind", "worker", "state"}
)

func nodeLine(line string) string {
	m := journalLine.FindStringSubmatch(line)
	if m == nil {
		return ""
	}
	if m[2] == "systemd" || stackLine.MatchString(m[3]) {
		return line
	}
	fields, ok := decode(m[3]).(object)
	if !ok {
		return ""
	}
	isAboutJobs := slices.ContainsFunc(jobFields, func(name string) bool { return fields[name] != nil })
	for name, value := range fields {
		text, isText := value.(string)
		_, isNumber := value.(json.Number)
		switch {
		case isAboutJobs && name == "message":
			fields[name], _, _ = strings.Cut(text, ":")
		case isAboutJobs && name == "error":
			fields[name] = strings.TrimSpace(errorCode.FindString(text) + " " + hidden)
		case isAboutJobs && !isNumber && !slices.Contains(safeFields, name):
			fields[name] = hidden
		case isText: // Redis quotes a command that it does not know
			fields[name], _, _ = strings.Cut(text, "with args beginning")
		}
	}
	clean, _ := json.Marshal(fields) // it came from JSON
	return m[1] + string(clean)
}
