package load

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// Some planned calls run the real "kelpie" command and not the library, because scripts depend on what that command
// prints when Redis fails. This file builds the command line, and reads from the output and the exit code whether
// each job was stored, was refused, or has an unknown outcome. The judge then holds the command to that statement.

// Messages of "kelpie enqueue".
var (
	notKnown = regexp.MustCompile(`it is not known whether (?:job (\S+)|the job) was stored`)
	notSent  = "the rest was not sent"
)

// kelpie returns a command that runs kelpie with args. The address of Redis goes into the environment and not into
// the arguments, because it may contain a password.
func (p *producer) kelpie(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.Kelpie, args...)
	cmd.Env = append(os.Environ(), "KELPIE_REDIS="+p.Redis, "KELPIE_PREFIX="+p.Prefix)
	cmd.WaitDelay = 2 * time.Second // for the output of a killed program
	return cmd
}

// commands are the arguments for each action on a whole queue. Q stands for the queue, and N for the limit.
var commands = map[string]string{
	Pause: "queues pause Q", Resume: "queues resume Q", Limit: "queues limit Q N", Purge: "queues purge Q --yes",
	Cancel: "jobs cancel --queue Q --all --state delayed --yes", Revive: "dead retry --queue Q --all --yes",
}

// actByCLI acts on a whole queue. If the command fails, its outcome is unknown, because it may have done a part of
// the work.
func (p *producer) actByCLI(ctx context.Context, op history.Op) history.Op {
	args := strings.Fields(commands[op.Verb])
	for i, word := range args {
		args[i] = cmp.Or(map[string]string{"Q": op.Queue, "N": strconv.Itoa(op.Max)}[word], word)
	}
	if text, err := p.kelpie(ctx, args...).CombinedOutput(); err != nil {
		return endOf(op, history.Unknown, "", fmt.Sprintf("kelpie %s: %v: %s", strings.Join(args, " "), err, text))
	}
	return endOf(op, history.OK, "", "")
}

// byCLI enqueues one job by "kelpie enqueue", or several by "kelpie enqueue --file -".
func (p *producer) byCLI(ctx context.Context, ops []history.Op, requests []queue.Request) []history.Op {
	args, input := jobArgs(requests[0]), ""
	if len(requests) > 1 {
		args, input = []string{"--file", "-"}, jobLines(requests)
	}
	cmd := p.kelpie(ctx, append([]string{"enqueue", "--json"}, args...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &stdout, &stderr
	err := cmd.Run()
	result := cliResult{stdout.Bytes(), strings.TrimSpace(stderr.String()), err}
	if len(requests) > 1 {
		return result.ofMany(ops)
	}
	return []history.Op{result.ofOne(ops[0])}
}

// jobOptions returns the options of a job, by their names in an input file.
func jobOptions(r queue.Request) map[string]any {
	options := map[string]any{"kind": r.Kind, "queue": r.Queue, "priority": *r.Priority, "max_attempts": r.MaxAttempts}
	for name, d := range map[string]time.Duration{"delay": r.Delay, "timeout": r.Timeout, "retention": r.Retention} {
		if d > 0 {
			options[name] = d.String()
		}
	}
	for name, text := range map[string]string{"id": r.ID, "group": r.Group, "order": string(r.Order)} {
		if text != "" {
			options[name] = text
		}
	}
	return options
}

// jobArgs returns the arguments for one job.
func jobArgs(r queue.Request) (args []string) {
	for name, value := range jobOptions(r) {
		args = append(args, "--"+strings.ReplaceAll(name, "_", "-"), fmt.Sprint(value))
	}
	return append(args, string(r.Payload))
}

// jobLines is the input for several jobs.
func jobLines(requests []queue.Request) string {
	var b strings.Builder
	for _, r := range requests {
		head, _ := json.Marshal(jobOptions(r)) // names and numbers cannot fail
		// The payload is appended as it is, because Marshal may change its bytes and so its checksum.
		fmt.Fprintf(&b, "%s,\"payload\":%s}\n", head[:len(head)-1], r.Payload)
	}
	return b.String()
}

// cliResult is what a run of kelpie printed, and how it ended.
type cliResult struct {
	stdout []byte
	stderr string
	err    error
}

// exitPanic is the exit code of a Go program that panics. kelpie itself uses it for wrong
// arguments, which do not occur here.
const exitPanic = 2

// finished reports whether the program exited normally. Only then is its output a complete
// account.
func (r cliResult) finished() bool {
	var exit *exec.ExitError
	return r.err == nil || errors.As(r.err, &exit) && exit.Exited() && exit.ExitCode() != exitPanic
}

// neverRan reports whether the program could not be started.
func (r cliResult) neverRan() bool {
	var exit *exec.ExitError
	return r.err != nil && !errors.As(r.err, &exit) && !errors.Is(r.err, exec.ErrWaitDelay) && !errors.Is(r.err, context.Canceled)
}

// cliJob is the program's output for one job.
type cliJob struct {
	Line  int    `json:"line"`
	ID    string `json:"id"`
	Error string `json:"error"`
}

const silent = "kelpie enqueue ended without output"

// ofOne reads the result of one job.
func (r cliResult) ofOne(op history.Op) history.Op {
	var job cliJob
	switch m := notKnown.FindStringSubmatch(r.stderr); {
	case r.neverRan():
		return endOf(op, history.Fail, "", r.err.Error())
	case m != nil:
		return endOf(op, history.Unknown, m[1], r.stderr)
	case json.Unmarshal(r.stdout, &job) == nil && job.ID != "":
		return endOf(op, history.OK, job.ID, "")
	case !r.finished() || r.err == nil:
		return endOf(op, history.Unknown, "", silent)
	}
	return endOf(op, history.Fail, "", r.stderr)
}

// ofMany reads the results of several jobs. If the list ends early, the rest is unknown,
// unless the program says that it was not sent.
func (r cliResult) ofMany(ops []history.Op) []history.Op {
	list := map[int]cliJob{}
	d := json.NewDecoder(bytes.NewReader(r.stdout))
	if _, err := d.Token(); err == nil {
		for d.More() {
			var job cliJob
			if d.Decode(&job) != nil {
				break
			}
			list[job.Line] = job
		}
	}
	ends := make([]history.Op, len(ops))
	for i, op := range ops {
		job, listed := list[i+1]
		phase, text := history.Unknown, silent
		switch {
		case listed && job.Error == "":
			phase, text = history.OK, ""
		case listed && notKnown.MatchString(job.Error):
			text = job.Error
		case listed:
			phase, text = history.Fail, job.Error
		case r.neverRan():
			phase, text = history.Fail, r.err.Error()
		case r.finished() && r.err != nil && (len(list) == 0 || strings.Contains(r.stderr, notSent)):
			phase, text = history.Fail, r.stderr
		}
		ends[i] = endOf(op, phase, job.ID, text)
	}
	return ends
}

// endOf returns the line of the history that ends a call, for an error that is known only as text.
func endOf(op history.Op, phase, id, text string) history.Op {
	op.T, op.Phase, op.ID = history.Now(), phase, cmp.Or(id, op.ID)
	op.Error = strings.ToValidUTF8(text[:min(len(text), 500)], "")
	if phase == history.Fail && (strings.Contains(text, queue.ErrExists.Error()) || strings.Contains(text, queue.ErrReserved.Error())) {
		op.Error = Exists
	}
	if phase == history.Fail && strings.Contains(text, "queue "+op.Queue+" is full") {
		op.Error = history.Full
	}
	return op
}
