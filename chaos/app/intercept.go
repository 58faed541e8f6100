package app

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/internal/overlap"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
)

// The user's application tells a chaos run nothing about itself, so the run learns what it needs from the commands
// that pass through its proxies to Redis. They show which queues exist, when a copy of the application has joined,
// and which sessions belong to which copy. A proxy also sees each result before Redis does. That is the last moment
// to read the job for the report, and the moment at which the fault Repeat can make the job run again.

// queueName names a queue in any namespace.
type queueName struct{ prefix, name string }

// queueLog is a queue whose log of state changes the run has turned on.
type queueLog struct {
	queueName
	store *store.Store
	next  int64           // index of the first entry that was not read; guarded by run.reading
	asked map[string]bool // the filters of kinds with which copies have asked for jobs; guarded by run.mu

	isPausedByRun bool // see pauseAll; only one goroutine at a time calls that
}

// keyForm splits a key into prefix, queue and the rest.
var keyForm = regexp.MustCompile(`^([^{]+):\{([^:}]+)\}:(.+)$`)

// intercept sees each command before Redis does. c is the copy that has sent it, or nil.
func (r *run) intercept(ctx context.Context, c *appCopy, name string, args []string) error {
	if name == "set" && len(args) > 1 && r.Worker != "" {
		if key := keyForm.FindStringSubmatch(args[1]); key != nil && strings.HasPrefix(key[3], "pulled:") {
			r.join(c, key[1])
		}
	}
	keys, values := splitScript(args)
	if keys == nil {
		return nil
	}
	// Each script that writes to a queue's log first checks in the key meta whether the log is on. So only scripts
	// with that key matter.
	meta := slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, "}:meta") })
	key := keyForm.FindStringSubmatch(keys[max(meta, 0)])
	switch {
	case meta < 0 || key == nil:
		return nil
	case key[2] == jobdata.SharedName:
		if name == "beat" && r.Worker == "" {
			r.join(c, key[1])
		}
		return nil
	}
	q, err := r.keepLog(ctx, queueName{key[1], key[2]})
	if err == nil && name == "save" && len(values) > 2 { // id, token and name; a read has no name
		return r.seeResults(ctx, q, []result{{id: values[0], token: values[1], name: values[2]}})
	}
	if err != nil || name != "exchange" || len(values) < exchangeHead {
		return err
	}
	r.mu.Lock()
	r.sessions[values[0]] = c
	q.asked[overlap.Request{Values: values}.KindLimits()] = true
	// A node announces only its first pull worker, so a restarted worker joins by claiming jobs.
	if c != nil && c.again && values[2] != "0" {
		c.joined = true
	}
	r.mu.Unlock()
	var results []result
	// Each result takes three arguments: id, token and act (see verbOf).
	for i := exchangeHead; i+2 < len(values); i += 3 {
		results = append(results, result{id: values[i], token: values[i+1], verb: verbOf(values[i+2])})
	}
	return r.seeResults(ctx, q, results)
}

// splitScript returns the keys and the other arguments of a script. Other commands have no keys.
func splitScript(args []string) (keys, values []string) {
	if len(args) < 4 || !strings.HasPrefix(strings.ToLower(args[0]), "eval") {
		return nil, nil
	}
	count, _ := strconv.Atoi(args[2])
	if count < 1 || count > len(args)-3 {
		return nil, nil
	}
	return args[3 : 3+count], args[3+count:]
}

// editReply sees each reply before its copy does. It passes the replies about active jobs to the package overlap,
// which may change them so that two copies run the same job at once.
func (r *run) editReply(ctx context.Context, c *appCopy, name string, args []string, reply []byte) ([]byte, error) {
	keys, values := splitScript(args)
	if (name == "hmget" || name == "hscan") && len(args) > 2 {
		keys, values = args[1:2], args[2:]
	}
	active := slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, "}:active") && keyForm.MatchString(key) })
	if active < 0 {
		return reply, nil
	}
	key := keyForm.FindStringSubmatch(keys[active])
	r.mu.Lock()
	q := r.queues[queueName{key[1], key[2]}]
	r.mu.Unlock()
	if q == nil {
		return reply, nil
	}
	return r.log.pairs.Edit(ctx, overlap.Request{Copy: c.number, Queue: q.forOverlap(), Name: name, Values: values}, reply)
}

// exchangeHead is the number of arguments that come before the results in the script "exchange", with which a node
// reports results and claims jobs. The first argument is the session, and the third is the number of jobs to claim:
// see lua/exchange/start.lua.
const exchangeHead = 7

func (r *run) join(c *appCopy, prefix string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c != nil {
		c.joined, r.prefix = true, cmp.Or(r.prefix, prefix)
	}
}

// keepLog turns on the log of a queue before its first script runs.
func (r *run) keepLog(ctx context.Context, name queueName) (*queueLog, error) {
	r.logging.Lock()
	defer r.logging.Unlock()
	r.mu.Lock()
	q := r.queues[name]
	r.mu.Unlock()
	if q != nil {
		return q, nil
	}
	q = &queueLog{queueName: name, store: store.New(r.rdb, name.prefix), asked: map[string]bool{}}
	if err := logstore.Of(q.store).KeepLog(ctx, name.name, true); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queues[name] = q
	return q, nil
}

// result is the end of an attempt, or a value that the attempt saves.
type result struct {
	id, token string
	name      string          // set for a saved value
	verb      jobdata.Outcome // set for the end of an attempt
}

// seeResults handles results before they reach Redis. It reads their jobs for the report, because Redis deletes a
// job that ends. Then it releases the jobs that Repeat chooses, so that Redis refuses their results.
func (r *run) seeResults(ctx context.Context, q *queueLog, results []result) error {
	if len(results) == 0 {
		return nil
	}
	var ids []string
	for _, res := range results {
		ids = append(ids, res.id)
		returned := res.verb == jobdata.OutcomeRelease || res.verb == jobdata.OutcomeNoHandler
		r.log.pairs.End(jobKey{q, res.id}.forOverlap(), res.token, returned)
	}
	bodies, err := r.readBodies(ctx, q, ids)
	if err != nil {
		return err
	}
	valid, err := r.rdb.HMGet(ctx, q.store.Key(q.name, "active"), ids...).Result()
	if err != nil {
		return err
	}
	var chosen, tokens []string
	for i, res := range results { // a stale result must not use up a repeat
		if bodies[i] != nil && valid[i] == res.token && r.chooseRepeat(q, bodies[i], res) {
			chosen, tokens = append(chosen, res.id), append(tokens, res.token)
		}
	}
	return r.release(ctx, q, chosen, tokens)
}

// verbOf returns the outcome that a result reports, or 0. The node encodes a result as a text, the act, in which
// optional parts may precede the letter of the outcome. read_act in lua/exchange/settle.lua describes those parts.
func verbOf(act string) jobdata.Outcome {
	if strings.HasPrefix(act, "!") {
		_, act, _ = strings.Cut(act, " ")
	}
	if rest, ok := strings.CutPrefix(act, "+"); ok {
		size, rest, _ := strings.Cut(rest, " ")
		act = rest[min(max(jobdata.ParseInt(size), 0), int64(len(rest))):]
	}
	if strings.HasPrefix(act, "#") {
		act = act[min(1+uniqueFieldSize, len(act)):]
	}
	if act == "" {
		return 0
	}
	return jobdata.Outcome(strings.ToUpper(act[:1])[0])
}

const uniqueFieldSize = 22

// body is what the report needs to know about a job, and cannot find in the log.
type body struct {
	kind        string
	maxAttempts int
	payload     string // the first mostPayload bytes
}

// mostPayload is how many bytes of a payload the report shows.
const mostPayload = 300

// readBodies reads jobs and keeps them for the report. It returns nil for a job that Redis lacks.
func (r *run) readBodies(ctx context.Context, q *queueLog, ids []string) (bodies []*body, err error) {
	for some := range slices.Chunk(ids, 100) {
		values, err := r.rdb.HMGet(ctx, q.store.Key(q.name, "jobs"), some...).Result()
		if err != nil {
			return nil, err
		}
		for i, value := range values {
			text, _ := value.(string)
			h, payload, err := jobdata.ParseBody([]byte(text))
			if err != nil {
				bodies = append(bodies, nil)
				continue
			}
			b := &body{kind: h.Kind, maxAttempts: h.MaxAttempts, payload: jobdata.Shorten(string(payload), mostPayload)}
			bodies = append(bodies, b)
			r.mu.Lock()
			if key := (jobKey{q, some[i]}); len(payload) > 0 || r.log.bodies[key] == nil { // a job that has ended may keep only its header
				r.log.bodies[key] = b
			}
			r.mu.Unlock()
		}
	}
	return bodies, nil
}
