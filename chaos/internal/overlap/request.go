package overlap

import (
	"context"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Request is a command of a copy for one queue.
type Request struct {
	Copy   int
	Queue  Queue
	Name   string   // of the script or command
	Values []string // its arguments after the keys
}

// The arguments of an exchange: see lua/exchange/start.lua.
const (
	argSession    = 0
	argWanted     = 2
	argKindLimits = 6
)

func (r Request) session() string { return r.Values[argSession] }

// hasSlot reports whether an exchange asks for a job that would start at once.
func (r Request) hasSlot() bool { return r.Values[argWanted] != "0" }

// KindLimits returns which kinds an exchange asks for, as Allows takes them.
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

// Edit returns the reply that a copy gets in place of raw. Both are in RESP.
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
	case r.Name == store.SaveScript.Name && len(r.Values) == 2: // a read has only id and token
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
