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

// A cluster can work normally although its next failover would fail, for example because a replica is behind or a
// Sentinel is down. To show that in time, Inspect asks every Sentinel, and every server that they name, for its
// state. It asks all at once and stops after 1.5 s, so that a dead machine does not hide the others. This file only
// collects the reports. trouble.go judges them, and reserve.go builds the result.

const (
	inspectTimeout = 1500 * time.Millisecond // a scrape of the metrics has 2 s
	catchUp        = time.Second             // a replica that needs longer is behind
)

// fields maps names to values, from a reply to INFO or from a Sentinel's description of an instance.
type fields = map[string]string

// sentinelReport is what one Sentinel knows. The parts that its user has no right to read are empty.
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
	offset int64 // a master's replication offset, before it has waited for its replicas

	isCutShort bool // time ran out, so the replicas had less than catchUp to reach the offset

	ahead *time.Duration // how far its clock is ahead of this process's clock
	facts []health.Facts // the facts that the keepers have stored on this server
}

// inspection contains the reports of all Sentinels, and of the servers that they name.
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
	// A server is visited as soon as any Sentinel names it, so that a silent Sentinel does not use up the time.
	visit := func(addr string) {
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
				// A Sentinel mistakes a backup's connection for a replica with port 0, and never forgets it.
				if replica["port"] != "0" {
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

// inspectServer reads the state of one server. If replies are confirmed, it also has a master wait for its
// replicas, so that only a replica that cannot catch up within a second counts as behind.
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
	const timerOfRedis = 150 * time.Millisecond                               // Redis ends a wait up to 100 ms late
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
