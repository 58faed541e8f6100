package report

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// A report for support leaves the operator's company, so it must contain no secrets and no payloads. Two filters
// see to that. First, the files that can quote users' data each have a cleaner. For logs, the cleaner keeps only
// lines of a known form, and drops everything else. Second, in all files that come from a host, the host's known
// secrets and any text that looks like a secret are replaced by "[hidden]".

const hidden = "[hidden]"

// secrets are the patterns of secrets. The first group of each is a prefix that is kept, and the rest of the match
// is hidden.
var secrets = []*regexp.Regexp{
	regexp.MustCompile(`(klp_|klq_|whsec_|sha256:)[\w+/=.-]+`),
	regexp.MustCompile(`(://)[^/\s"]+@`),
	regexp.MustCompile(`(?i)((?:password|secret|token)=)[^&\s"]+`),
	regexp.MustCompile(`(\.ya?ml:\d+:\d+: ).*`), // an error about a setting quotes its value
	regexp.MustCompile(`(?m)^((?:masterauth|requirepass|tls-\S*pass|sentinel sentinel-pass|sentinel auth-pass \S+) ).*`),
}

var userPassword = regexp.MustCompile(`( [>#])\S+`)

// hider returns a function that hides all text that looks like a secret. The argument "known" lists the host's
// actual secrets, and each of its words with at least 8 characters is hidden too.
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

// cleaners holds, by file name, the cleaner for each file that may contain users' data or passwords.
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

// byLine returns a cleaner that passes each line through clean, and drops the line if the result is "".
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

// byObject returns a cleaner that calls change for each object in a JSON text, at any depth. The cleaner drops a
// text that is not JSON.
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

// decode parses JSON, and returns nil if the text is not JSON. It keeps large numbers exact.
func decode(text string) (value any) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&value)
	return value
}

// userLine hides the passwords and their hashes in a line that defines a user of Redis.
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

// redisLine keeps the lines of systemd and the ordinary log lines of Redis. It returns "" for all others, such as
// the reports of crashes and of wrong commands, because those quote data.
func redisLine(line string) string {
	m := journalLine.FindStringSubmatch(line)
	if m != nil && (m[2] == "systemd" || redisNormal.MatchString(m[3]) && !redisQuotes.MatchString(m[3])) {
		return line
	}
	return ""
}

var (
	// A log line with one of jobFields is about users' jobs, so its other fields may quote a payload.
	jobFields = []string{"job", "jobs", "kind", "flow", "schedule", "row", "rows", "group", "url", "outbox"}
	// In such a line, only safeFields and numbers are kept.
	safeFields = []string{"level", "time", "message", "node", "session", "component", "queue", "kind", "worker", "state"}
)

// nodeLine cleans one line of a node's log. It keeps the lines of systemd and of stack traces, and hides the unsafe
// fields of a JSON line. It returns "" for any other line.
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
