package config

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/limits"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A settings file can declare limits for queues, as in "limits: {mail: {limit: 5, rate: 50/s}}". This key has no
// flag that could check it, so it is parsed here. Each limit goes through the store's own parser for that limit,
// and each mistake is recorded with its position in the file.

const limitsForm = "limits: must be a map of queues such as {mail: {limit: 5, rate: 50/s}}, or {} for none"

// Limits returns the limits that the file declares, by queue, and records their faults.
func (c *File) Limits() map[string]queue.Limits {
	i := slices.IndexFunc(c.entries, func(e entry) bool { return e.key == limitsKey })
	if i < 0 {
		return nil
	}
	queues, all := c.entries[i].value, map[string]queue.Limits{}
	if queues.Kind != yaml.MappingNode {
		c.fault(positionOf(queues), limitsKey, limitsForm)
		return nil
	}
	if len(queues.Content)/2 > limits.MaxQueues {
		c.fault(positionOf(queues), limitsKey, fmt.Sprintf("limits: must have at most %d queues", limits.MaxQueues))
		return nil
	}
	for _, q := range c.fields(queues, limitsKey) {
		switch err := jobdata.CheckName("limits of queue", q.key); {
		case err != nil:
			c.fault(q.at, limitsKey, err.Error())
		case q.value.Kind == yaml.AliasNode:
			c.fault(q.at, limitsKey, "limits of queue "+q.key+": "+errAlias.Error())
		case q.value.Kind != yaml.MappingNode:
			c.fault(q.at, limitsKey, "limits of queue "+q.key+": must be a map such as {limit: 5, rate: 50/s}")
		default:
			all[q.key] = c.queueLimits(q)
		}
	}
	return all
}

// queueLimits returns the valid limits of one queue.
func (c *File) queueLimits(q entry) (l queue.Limits) {
	before := "limits of queue " + q.key + ": "
	for _, e := range c.fields(q.value, limitsKey) {
		s, err := store.SettingNamed(e.key)
		if err != nil {
			// Between braces, YAML ends the rate at the comma, and takes burst for a key.
			if strings.HasPrefix(e.key, "burst") {
				err = fmt.Errorf(`%s: belongs to the rate; write it as "100/m,burst=20", with the quotes`, cli.Clip(e.key))
			}
			c.fault(e.at, limitsKey, before+err.Error())
		} else if _, err := e.texts(nil); err != nil {
			c.fault(positionOf(e.value), limitsKey, before+e.key+": "+err.Error())
		} else if err := s.Parse(&queue.Limits{}, e.value.Value); err != nil {
			c.fault(positionOf(e.value), limitsKey, fmt.Sprintf("%s%s %q: %v", before, e.key, cli.Clip(e.value.Value), cli.Rule(err)))
		} else {
			_ = s.Parse(&l, e.value.Value) // cannot fail: it was just parsed on a scratch value
		}
	}
	return l
}
