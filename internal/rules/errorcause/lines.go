// Package errorcause finds the cause in the text of a job's error.
//
// [Line] picks the lines that say what went wrong. [Text] also removes what differs from job to job, so that
// jobs which have failed for the same cause get the same text.
//
// Operators retry and remove all jobs of a cause at once. So in a doubtful case, the rules would rather split one
// cause into two than merge two causes into one. The code of a cause is a hash of its Text and the job's kind, and
// users keep such codes in silences, which mute notifications. So a change of the rules should keep the Text of
// each error that they already group well.
package errorcause

import (
	"regexp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

const (
	// nearEnd is how many of a program's last lines may name its failure. Earlier lines are probably about
	// troubles that the program has got over.
	nearEnd = 5

	// maxLeadIn is how many characters Line keeps of each line but the last, so that lists, which show only the
	// start of a long text, also reach the last line.
	maxLeadIn = 100

	gap = " … " // joins the lines that are picked from one error
)

var (
	// programEnd matches the start of an error that goes on with the output of a program, also if a Go handler has
	// wrapped that error. Of the signals it matches only SIGABRT, because a program that is killed or crashes has
	// no time to print why.
	programEnd = regexp.MustCompile(`^(?:.*?: )??(?:exit (?:status )?[0-9]+|signal 6 \([a-z ]+\)): `)

	// leftOut matches the note on the missing middle of a long output, and the broken line after that note.
	leftOut = regexp.MustCompile(`(?m)^\[[0-9]+ bytes left out\]\n(?:.*\n)?`)

	// frame matches a line of a stack trace of Python, Node.js, Java, Ruby or Go.
	frame = regexp.MustCompile(`^\s+(?:File "|at |from \S+:[0-9])|^\s*/\S+\.go:[0-9]+(?: \+0x|$)`)

	// traceHead matches the line with which Python and Node.js begin to report an exception.
	traceHead = regexp.MustCompile(`^Traceback \(most recent call last\):$|^\S*[/.]\S*:[0-9]+$`)

	// otherException matches the lines that name a failure and that jobdata.ExceptionLine does not match: a panic
	// or fatal error of Go, and the inner errors of Node.js and Java.
	otherException = regexp.MustCompile(`^(?:panic|fatal error|Caused by|\s+\[cause\]): `)

	// footer matches the lines that Node.js, Rust and "go run" print after any failure.
	footer = regexp.MustCompile("^(?:Node\\.js v[0-9]|\\(Use `node |note: run with `RUST_BACKTRACE|exit status [0-9]+$)")

	// detail matches a line that continues the message of an exception, such as "DETAIL: Failing row contains".
	detail = regexp.MustCompile(`^(?:[\s(\[{]|(?:DETAIL|HINT|CONTEXT|LINE [0-9]+):)`)

	failureWord = regexp.MustCompile(`(?i)error|exception|fail|fatal|panic|abort|cannot|can't|could not|couldn't|unable|invalid|denied|` +
		`refused|rejected|forbidden|unauthorized|unavailable|exceeded|expired|missing|not found|no such|no space|timed out|timeout`)

	letter = regexp.MustCompile(`\pL`)
)

// Line shortens an error to one line that names its cause. If the error is the exit of a program with its
// output, the cause comes from the end of that output. For any other error, Line returns FirstLine.
func Line(text string) string {
	lines := telling(text)
	for i, line := range lines[:len(lines)-1] {
		if letters := []rune(line); len(letters) > maxLeadIn {
			lines[i] = string(letters[:maxLeadIn])
		}
	}
	return strings.Join(lines, gap)
}

// FirstLine returns the first line of an error. If the other lines are a stack trace that names an exception,
// FirstLine appends that exception, unless the first line already begins with it.
func FirstLine(text string) string {
	line, rest, _ := strings.Cut(strings.TrimSpace(text), "\n")
	line = strings.TrimSpace(line)
	exception := strings.TrimSpace(jobdata.ExceptionLine.FindString(rest))
	name, _, _ := strings.Cut(exception, ":")
	// a pull worker's first line begins with the exception, without its module
	if !strings.HasPrefix(line, exception[strings.LastIndex(name, ".")+1:]) {
		line += " " + exception
	}
	return strings.TrimSpace(line)
}

// telling returns the one to three lines of an error that name its cause.
func telling(text string) []string {
	text = strings.TrimSpace(text)
	first, _, hasMore := strings.Cut(text, "\n")
	if !hasMore {
		return []string{text}
	}
	exit := programEnd.FindString(first)
	if exit == "" {
		return []string{FirstLine(text)}
	}
	var output []string
	for line := range strings.Lines(leftOut.ReplaceAllString(text[len(exit):], "")) {
		line = strings.TrimRight(line, " \t\r\n")
		if letter.MatchString(line) && !footer.MatchString(line) {
			output = append(output, line)
		}
	}
	if len(output) == 0 {
		return []string{FirstLine(text)}
	}
	lines := exceptions(output)
	if lines == nil {
		lines = lastWords(output)
	}
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	lines[0] = exit + lines[0]
	return lines
}

// exceptions returns the first and the last exception in the output of a program, or nil if there is none. Both
// count, because either may be the general one: "KeyError: 'city'" can cause "SyncError: gave up".
//
// It adds the last line of the output if the program may have caught the exceptions, and failed later.
func exceptions(output []string) (lines []string) {
	var found []int
	for i, line := range output {
		// In Python, the name of an exception need not end in "Error". Its line is the first without indentation.
		endsTraceback := !detail.MatchString(line) && slices.ContainsFunc(output[max(i-2, 0):i], isPythonFrame) && detail.MatchString(output[i-1])
		if endsTraceback || jobdata.ExceptionLine.MatchString(line) || otherException.MatchString(line) {
			found = append(found, i)
		}
	}
	if found == nil {
		return nil
	}
	first, last, end := found[0], found[len(found)-1], len(output)-1
	lines = []string{output[first]}
	if head := slices.IndexFunc(output[:first], traceHead.MatchString); head >= 0 {
		lines[0] = output[head] + " " + lines[0]
	}
	if output[last] != output[first] {
		lines = append(lines, output[last])
	}
	failsLater := failureWord.MatchString(output[end]) && !detail.MatchString(output[end])
	hasTrace := slices.ContainsFunc(output, frame.MatchString) || slices.ContainsFunc(output, traceHead.MatchString)
	if end > last && (failsLater || !hasTrace) {
		lines = append(lines, output[end])
	}
	return lines
}

func isPythonFrame(line string) bool { return strings.HasPrefix(line, `  File "`) }

// lastWords returns the lines that name the cause in an output without an exception. The last line always counts.
// But it may be a mere "sync failed" or "cleaning up", so the nearest line before it that names a failure counts
// too. The first line usually says only what the program was about to do. It counts if it names a failure itself,
// or if no line near the end does.
func lastWords(output []string) (lines []string) {
	output = append(output[:1], slices.DeleteFunc(output[1:], frame.MatchString)...)
	end := len(output) - 1
	if end == 0 {
		return output
	}
	for i := end - 1; i > max(end-nearEnd, 0) && lines == nil; i-- {
		if failureWord.MatchString(output[i]) {
			lines = append(lines, output[i])
		}
	}
	lines = append(lines, output[end])
	if failureWord.MatchString(output[0]) || !slices.ContainsFunc(lines, failureWord.MatchString) {
		lines = slices.Insert(lines, 0, output[0])
	}
	return slices.Compact(lines)
}
