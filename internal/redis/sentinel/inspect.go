package sentinel

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

const (
	inspectTimeout = 1500 * time.Millisecond // a scrape of the metrics has 2 s
	catchUp        = time.Second             // a replica that needs longer is behind
)

// fields are those of INFO, or those that a Sentinel has about an instance.
type fields = map[string]string

// sentinelReport is what one Sentinel knows. Parts to which its user has no right are empty.
type sentinelReport struct {
	addr            string
	err             error
	leadsTo         string
	info, master    fields
	replicas, peers []fields
	hidesPeers      bool
}

// serverReport is what a server says about itself.
type serverReport struct {
	err    error
	info   fields
	offset int64 // of a master, before it has waited for its replicas

	isCutShort bool // the replicas have not had all of catchUp to reach the offset

	ahead *time.Duration // its clock, against ours
	facts []health.Facts // that the keepers have stored
}

// inspection has the reports of all Sentinels, and of the servers that they name.
type inspection struct {
	sentinels []sentinelReport
	servers   map[string]*serverReport
	local     []health.Facts // from the keeper of this machine
}

// Inspect asks all Sentinels and logs in to all servers. It takes at most 1.5 s, and also works
// without a master. It returns nil if h is nil. prefix names the namespace with the keepers' facts.
func (h *Handle) Inspect(ctx context.Context, prefix string) *Reserve {
	if h == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	in := inspection{sentinels: make([]sentinelReport, len(h.address.Sentinels)), servers: map[string]*serverReport{}}
	var calls sync.WaitGroup
	var mu sync.Mutex
	visit := func(addr string) { // at once, so that a silent Sentinel does not use up the time
		mu.Lock()
		defer mu.Unlock()
		if addr != "" && in.servers[addr] == nil {
			report := new(serverReport)
			in.servers[addr] = report
			calls.Go(func() { *report = h.inspectServer(ctx, addr, prefix) })
		}
	}
	for i, addr := range h.address.Sentinels {
		calls.Go(func() {
			in.sentinels[i] = h.inspectSentinel(ctx, addr)
			visit(in.sentinels[i].leadsTo)
			for _, replica := range in.sentinels[i].replicas {
				if replica["port"] != "0" { // a Sentinel takes a backup for a replica, and never forgets it
					visit(addrOf(replica))
				}
			}
		})
	}
	calls.Wait()
	if h.Confirms() {
		in.local = health.ReadFile()
	}
	return in.reserve(h.Confirms())
}

func (h *Handle) inspectSentinel(ctx context.Context, addr string) sentinelReport {
	l, err := h.openSentinel(ctx, addr)
	if err != nil {
		return sentinelReport{addr: addr, err: err}
	}
	defer l.close()
	name := h.address.Master
	a := l.ask(ctx, name)
	if a.err != nil {
		return sentinelReport{addr: addr, err: a.err}
	}
	info := redis.NewStringCmd(ctx, "info")
	master := redis.NewMapStringStringCmd(ctx, "sentinel", "master", name)
	replicas := redis.NewMapStringStringSliceCmd(ctx, "sentinel", "replicas", name)
	peers := redis.NewMapStringStringSliceCmd(ctx, "sentinel", "sentinels", name)
	l.send(ctx, info, master, replicas, peers)
	if err := peers.Err(); err != nil && !isReply(err) {
		return sentinelReport{addr: addr, err: err}
	}
	return sentinelReport{addr, nil, a.leadsTo, parseFields(info.Val(), "\r\n", ":"), master.Val(), replicas.Val(), peers.Val(), peers.Err() != nil}
}

func (h *Handle) inspectServer(ctx context.Context, addr, prefix string) serverReport {
	l, err := h.open(ctx, addr, h.server)
	if err != nil {
		return serverReport{err: err}
	}
	defer l.close()
	asked := time.Now()
	text, err := l.Info(ctx).Result()
	roundTrip := time.Since(asked)
	r := serverReport{err: err, info: parseFields(text, "\r\n", ":")}
	if !h.Confirms() || err != nil {
		return r
	}
	if now := number(r.info["server_time_usec"]); now > 0 {
		r.ahead = new(time.Until(time.UnixMicro(now)))
	}
	facts := redis.NewStringCmd(ctx, "hget", health.Key(prefix), health.FactsField)
	l.send(ctx, facts)
	r.facts = health.Parse([]byte(facts.Val()))
	if r.info["role"] != "master" {
		return r
	}
	r.offset = number(r.info["master_repl_offset"])
	deadline, _ := ctx.Deadline()
	wait := waitFor(time.Until(deadline), roundTrip)
	after := redis.NewStringCmd(ctx, "info")
	l.send(ctx, redis.NewIntCmd(ctx, "publish", channel, ""), redis.NewIntCmd(ctx, "wait", Machines-1, wait.Milliseconds()), after)
	r.isCutShort = wait < catchUp || after.Err() != nil
	if after.Err() == nil {
		r.info = parseFields(after.Val(), "\r\n", ":")
	}
	return r
}

// waitFor returns how long a master may wait for its replicas, so that its reply still arrives in time.
func waitFor(left, roundTrip time.Duration) time.Duration {
	const timerOfRedis = 150 * time.Millisecond                               // it ends a wait up to 100 ms late
	return min(max(left-timerOfRedis-2*roundTrip, time.Millisecond), catchUp) // 0 would wait for ever
}

// parseFields reads a list of names and values.
func parseFields(text, betweenFields, afterName string) fields {
	all := fields{}
	for field := range strings.SplitSeq(text, betweenFields) {
		if name, value, ok := strings.Cut(field, afterName); ok {
			all[name] = value
		}
	}
	return all
}

// troubleOf describes an error in words that follow the name of an instance.
func troubleOf(err error) health.Symptom {
	word, _, _ := strings.Cut(err.Error(), " ")
	switch {
	case word == "WRONGPASS", word == "NOAUTH":
		return health.Symptom{Cause: health.Rights, Text: refusesLogin, Advice: "give all servers and Sentinels the same users"}
	case IsUnknownMaster(err):
		return symptom(health.Other, "does not know this master")
	case isWrongAuthority(err):
		return health.Symptom{Cause: health.Other, Text: "has a certificate that is not from an authority in ca of the Redis address", Advice: "take the current address"}
	case isExpired(err):
		return health.Symptom{Cause: health.BadCertificate, Text: "has a certificate that has expired", Advice: health.RenewCertificates}
	case errors.Is(err, netio.ErrRefused):
		return symptom(health.Stopped, "does not run")
	case errors.As(err, new(net.Error)), errors.Is(err, net.ErrClosed):
		return symptom(health.Silent, "does not answer")
	}
	return symptom(health.Other, "cannot be asked: "+err.Error())
}
