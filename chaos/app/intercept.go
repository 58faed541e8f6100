package app

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
)

// queueName names a queue in any namespace.
type queueName struct{ prefix, name string }

// queueLog is a queue whose log is on.
type queueLog struct {
	queueName
	store *store.Store
	next  int64 // index of the first entry that was not read; guarded by run.reading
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
	if len(args) < 4 || !strings.HasPrefix(strings.ToLower(args[0]), "eval") {
		return nil
	}
	count, _ := strconv.Atoi(args[2])
	if count < 1 || count > len(args)-3 {
		return nil
	}
	keys, values := args[3:3+count], args[3+count:]
	// Each script that writes to the log first reads its switch in meta.
	meta := slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, "}:meta") })
	key := keyForm.FindStringSubmatch(keys[max(meta, 0)])
	switch {
	case meta < 0 || key == nil:
		return nil
	case key[2] == store.SharedName:
		if name == "beat" && r.Worker == "" {
			r.join(c, key[1])
		}
		return nil
	}
	q, err := r.keepLog(ctx, queueName{key[1], key[2]})
	if err == nil && name == "save" && len(values) > 2 { // id, token and name; a read has no name
		return r.seeResults(ctx, q, []result{{values[0], values[1], values[2], true}})
	}
	if err != nil || name != "exchange" || len(values) < exchangeHead {
		return err
	}
	r.mu.Lock()
	r.sessions[values[0]] = c
	if c != nil && c.again && values[2] != "0" { // a node announces only the first worker, but claims jobs for each
		c.joined = true
	}
	r.mu.Unlock()
	var results []result
	for i := exchangeHead; i+2 < len(values); i += 3 { // id, token and act
		results = append(results, result{id: values[i], token: values[i+1], succeeds: completes(values[i+2])})
	}
	return r.seeResults(ctx, q, results)
}

// exchangeHead is the number of arguments before the results. The first is the session, and the
// third the number of claims: see lua/exchange/start.lua.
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
	q = &queueLog{queueName: name, store: store.New(r.rdb, name.prefix)}
	if err := q.store.KeepLog(ctx, name.name, true); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queues[name] = q
	return q, nil
}

// result is the end of an attempt, or a value that it saves.
type result struct {
	id, token string
	name      string // of the value
	succeeds  bool   // it completes the job or saves a value
}

// seeResults reads the jobs, since Redis deletes those that end, and repeats some.
func (r *run) seeResults(ctx context.Context, q *queueLog, results []result) error {
	if len(results) == 0 {
		return nil
	}
	var ids []string
	for _, res := range results {
		ids = append(ids, res.id)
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
		if res.succeeds && bodies[i] != nil && valid[i] == res.token && r.chooseRepeat(q, bodies[i], res) {
			chosen, tokens = append(chosen, res.id), append(tokens, res.token)
		}
	}
	return r.release(ctx, q, chosen, tokens)
}

// completes reports whether the act of a result has the verb C. read_act in
// lua/exchange/settle.lua has the parts that may come before the verb.
func completes(act string) bool {
	if strings.HasPrefix(act, "!") {
		_, act, _ = strings.Cut(act, " ")
	}
	if rest, ok := strings.CutPrefix(act, "+"); ok {
		size, rest, _ := strings.Cut(rest, " ")
		act = rest[min(max(store.ParseInt(size), 0), int64(len(rest))):]
	}
	if strings.HasPrefix(act, "#") {
		act = act[min(1+uniqueFieldSize, len(act)):]
	}
	return strings.HasPrefix(act, "C") || strings.HasPrefix(act, "c")
}

const uniqueFieldSize = 22

// Repeat aims at the first repeatAll jobs of each kind, and then at one in repeatEvery. It refuses
// the first save of up to repeatNames names of such a job, and its first completion.
const repeatAll, repeatEvery, repeatNames = 100, 10, 10

// repeats is what Repeat has done to a job.
type repeats struct {
	aimed     bool
	completed bool
	names     []string
	fences    []int64 // of the attempts that it has released
}

// chooseRepeat decides whether a job runs again instead of completing or saving.
func (r *run) chooseRepeat(q *queueLog, b *body, res result) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.repeating || b.maxAttempts == 1 {
		return false
	}
	key := jobKey{q, res.id}
	done, known := r.log.repeats[key]
	if !known {
		r.seen[b.kind]++
		n := uint64(r.seen[b.kind])
		done.aimed = n <= repeatAll || n%repeatEvery == r.Seed%repeatEvery
	}
	defer func() { r.log.repeats[key] = done }()
	switch {
	case done.aimed && res.name == "" && !done.completed:
		done.completed = true
	case done.aimed && res.name != "" && len(done.names) < repeatNames && !slices.Contains(done.names, res.name):
		done.names = append(done.names, res.name)
	default:
		return false
	}
	fence, _ := store.SplitToken(res.token)
	done.fences = append(done.fences, store.ParseInt(fence))
	return true
}

// release returns active jobs to their queue. Redis then refuses their results and saves as stale.
func (r *run) release(ctx context.Context, q *queueLog, ids, tokens []string) error {
	claims, err := q.store.Resume(ctx, q.name, ids, tokens)
	if err != nil {
		return err
	}
	var results []*store.Result
	for _, c := range slices.Backward(claims) { // each goes before the one that was released last
		results = append(results, c.Released())
	}
	_, err = q.store.SettleResumed(ctx, q.name, results) // a stale result leaves its job alone
	return err
}

// body is what the report needs of a job. The log has none of it.
type body struct {
	kind        string
	maxAttempts int
	payload     string // its start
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
			h, payload, err := store.ParseBody([]byte(text))
			if err != nil {
				bodies = append(bodies, nil)
				continue
			}
			b := &body{kind: h.Kind, maxAttempts: h.MaxAttempts, payload: store.Shorten(string(payload), mostPayload)}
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
