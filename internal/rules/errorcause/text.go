package errorcause

import (
	"regexp"
	"strings"
)

// Jobs that fail for the same cause rarely have the same error: one says "order 4711 not found", and the next
// "order 4712 not found". To group them, Text replaces the parts that differ from job to job, so that both become
// "order # not found".

// maxLine is how many bytes Text keeps of each line.
const maxLine = 200

// statusForm matches an exit status or an HTTP status, with the words that tell it from other numbers.
var statusForm = strings.Join([]string{
	`\b(?:exit|status)(?: status| code)?:? [0-9]{1,3}\b`,
	`\b[45][0-9]{2} (?:client|server) error\b`, // the Python package requests
	// "HTTP Error 503:", "HTTP/1.1 503", "status_code=503", but not "error: 503.5 s" or "error 503-a7"
	`["']?\b(?:http(?:/[0-9.]+)?|(?:http)?(?:error|exception)|(?:http_?|status_?|error_?)?(?:status|code)|response|responded(?: with)?|returned|got)` +
		`["']?[ :=(\[]{1,3}[45][0-9]{2}(?:$|[\s:;)\]}]|[.,](?:$|[\s"']))`,
	// A webhook's error has the name of its status, as in "answer 404 Not Found". Some statuses have no name.
	`^answer [0-9]{3}(?:$|:| \()`,
}, "|")

var status = regexp.MustCompile(`(?i)^(?:` + statusForm + `)`)

// numbers matches the parts of an error that differ from job to job. It also matches a status such as "exit
// status 3" as a whole, so that withoutNumbers can keep that number.
var numbers = regexp.MustCompile(`(?i)` + strings.Join([]string{
	statusForm,
	`\b[a-z][a-z0-9+.-]*://[^\s"'<>()]+`,                         // URL
	`[^\s"'<>()=:,;]+@[^\s"'<>()=:,;]+`,                          // mail address
	`"[^\s"]+"|'[^\s']+'|` + "`[^\\s`]+`",                        // quoted word
	`\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b`,            // UUID
	`\b(?:[0-9a-f]{1,4}:{1,2}){2,7}[0-9a-f]{1,4}\b`,              // IPv6 and hardware addresses
	`\b[0-9a-f]{8,}\b`,                                           // hexadecimal
	`[a-z]*[0-9][a-zµ0-9]*(?:[-.:,/+_ ]+[a-z]*[0-9][a-zµ0-9]*)*`, // number, time, IPv4 address, id
}, "|"))

// Text returns the lines that Line picks, with # in place of each number, id, time, address and quoted word. It
// keeps exit statuses and HTTP statuses, because they tell causes apart.
func Text(text string) string {
	lines := telling(text)
	for i, line := range lines {
		lines[i] = withoutNumbers(line)
	}
	return strings.Join(lines, gap)
}

func withoutNumbers(line string) string {
	line = numbers.ReplaceAllStringFunc(line[:min(len(line), 5*maxLine)], func(s string) string {
		if status.MatchString(s) {
			return s
		}
		return "#"
	})
	line = strings.ToValidUTF8(line[:min(len(line), maxLine)], "")
	return strings.Join(strings.Fields(line), " ")
}
