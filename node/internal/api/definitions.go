package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

// A producer may enqueue a job without knowing the attempts, timeout and backoff that the worker's code defines for
// its kind. So a pull worker sends these definitions with each poll, and the node gives a leased job each option
// that the producer has not chosen. The functions here parse the definitions.

// definitionsHeader carries the options that a worker defines for its kinds. For example, a poll with the kinds
// ["mail", "report"] may have this value:
//
//	[{"kinds":[1],"max_attempts":10,"timeout":"2h"},{"kinds":[0,1],"module":"shop"}]
//
// It is a header and no field of the body, because nodes of release 1.9 refuse unknown fields, and a worker cannot
// know which node is behind a load balancer. It names kinds by their index, because proxies limit a header to 8 KB.
const definitionsHeader = "Kelpie-Definitions"

// definedKinds is one entry of that header. The entries that name one kind add up.
type definedKinds struct {
	Kinds       []int  `json:"kinds"`
	Module      string `json:"module"`
	MaxAttempts int    `json:"max_attempts"`
	Timeout     string `json:"timeout"`
	Backoff     string `json:"backoff"`
	BackoffBase string `json:"backoff_base"`
	BackoffMax  string `json:"backoff_max"`
}

// readDefinitions returns the definitions of a poll by kind, or nil if it has none. It ignores unknown fields, so
// that workers of the next release can add some.
func readDefinitions(header string, in leaseRequest) (map[string]pull.Definition, error) {
	if header == "" && len(in.Once) == 0 {
		return nil, nil
	}
	var entries []definedKinds
	if err := json.Unmarshal([]byte(cmp.Or(header, "[]")), &entries); err != nil {
		return nil, err
	}
	all := map[string]pull.Definition{}
	for _, entry := range entries {
		for _, i := range entry.Kinds {
			if i < 0 || i >= len(in.Kinds) {
				return nil, fmt.Errorf("kind %d: must be an index into the field kinds", i)
			}
		}
		o, err := entry.options()
		if err != nil && len(entry.Kinds) > 0 {
			return nil, fmt.Errorf("kind %s: %w", in.Kinds[entry.Kinds[0]], err)
		}
		for _, i := range entry.Kinds {
			d := all[in.Kinds[i]]
			d.Module, d.MaxAttempts = cmp.Or(entry.Module, d.Module), cmp.Or(o.MaxAttempts, d.MaxAttempts)
			d.Timeout, d.Backoff = cmp.Or(o.Timeout, d.Timeout), cmp.Or(o.Backoff, d.Backoff)
			all[in.Kinds[i]] = d
		}
	}
	for _, kind := range in.Once {
		d := all[kind]
		d.MaxAttempts = 1
		all[kind] = d
	}
	return all, nil
}

// options parses the options of an entry, and checks them as an enqueue would.
func (e definedKinds) options() (queue.JobOptions, error) {
	var faults error
	duration := func(name, text string) time.Duration {
		d, err := input.Duration(cmp.Or(text, "0s"))
		if err != nil {
			faults = errors.Join(faults, fmt.Errorf("%s %.40q: %w", name, text, err))
		}
		return d
	}
	o := queue.JobOptions{MaxAttempts: e.MaxAttempts, Timeout: duration("timeout", e.Timeout)}
	o.Backoff = queue.Backoff{Base: duration("backoff_base", e.BackoffBase), Max: duration("backoff_max", e.BackoffMax)}
	if slices.Contains(jobdata.GrowthNames, e.Backoff) {
		o.Backoff.Growth = queue.Growth(e.Backoff[:1])
	} else if e.Backoff != "" {
		faults = errors.Join(faults, fmt.Errorf("backoff %.40q: must be one of %q", e.Backoff, jobdata.GrowthNames))
	}
	return o, cmp.Or(faults, queue.Request{Kind: "any", JobOptions: o}.Check(0))
}
