package overlap

import (
	"context"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The proxy in front of each copy of the application passes replies from Redis to Pairer.Edit, together with their
// commands. Edit is the entry point of the package, and chooses what to do by the command's name. A request for
// jobs (an "exchange") may be held back or get a stale attempt, see overlap.go. The replies to heartbeats, to
// lookups of active jobs and to loads of saved values are changed so that the copy does not notice the stale
// attempt too soon, see stale.go.

// Request is a command that a copy of the application has sent to Redis, for one queue.
type Request struct {
	Copy   int
	Queue  Queue
	Name   string   // the name of the script or the command
	Values []string // its arguments after the keys
}

// The positions of an exchange's arguments in Values. See lua/exchange/start.lua.
const (
	argSession    = 0
	argWanted     = 2
	argKindLimits = 6
)

func (r Request) session() string { return r.Values[argSession] }

// hasSlot reports whether an exchange asks for a job that would start at once.
func (r Request) hasSlot() bool { return r.Values[argWanted] != "0" }

// KindLimits returns how many jobs of each kind an exchange asks for, in the format that Allows takes: a space and
// KIND=COUNT for each kind with a limit.
func (r Request) KindLimits() string {
	if !r.hasSlot() {
		return " " + jobdata.AnyKind + "=0"
	}
	return r.Values[argKindLimits]
}

// Allows reports whether an exchange with these limits may get a job of a kind.
func Allows(limits, kind string) bool {
	if _, count, named := strings.Cut(limits, " "+kind+"="); named {
		return !strings.HasPrefix(count, "0")
	}
	return !strings.Contains(limits, " "+jobdata.AnyKind+"=0")
}

// Edit takes Redis's reply to a request, and returns the reply that the copy gets instead. Both are encoded in
// Redis's protocol, RESP.
func (p *Pairer) Edit(ctx context.Context, r Request, raw []byte) (_ []byte, err error) {
	value, _ := decode(raw)
	reply, isList := value.([]any)
	switch {
	case !isList: // an error
		return raw, nil
	case r.Name == store.ExchangeScript.Name:
		reply, err = p.editExchange(ctx, r, reply)
	case r.Name == store.ReportScript.Name:
		p.editReport(r, reply)
	case r.Name == store.SaveScript.Name && len(r.Values) == 2: // a load, whose only arguments are id and token
		reply, err = p.editLoad(ctx, r, reply)
	case r.Name == "hmget":
		p.editTokens(r, reply)
	case r.Name == "hscan":
		p.editScan(r, reply)
	default:
		p.endRefused(r)
		return raw, nil
	}
	if err != nil {
		return raw, err
	}
	return encode(nil, reply), nil
}
