package config

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/queue"
)

// A settings file can declare schedules, as a list of maps such as {name: nightly, cron: "30 2 * * *", kind:
// report}. The keys of each map are passed to the flags with which the command line defines a schedule, so that
// both obey the same rules. A payload may be written as YAML, and is converted to JSON. The key app names the owner
// of the file's schedules and limits.

// The settings that have no flag.
const appKey, schedulesKey, limitsKey = "app", "schedules", "limits"

// HasNoFlag reports whether a setting can be given only in a file.
func HasNoFlag(key string) bool { return key == appKey || key == schedulesKey || key == limitsKey }

// ScheduleFlags returns a fresh set of flags for one schedule, and a function that builds the schedule from their
// values. A schedule in a file may have these flags as keys, and also name and payload.
type ScheduleFlags func() (flags *pflag.FlagSet, build func(name string, payload []byte) (queue.Schedule, error))

// Schedules returns the app of the file and its valid schedules, and records the faults of the invalid ones.
// Without the key app, a default name is used. The app is "" only if the file has no app, no schedules and no
// limits.
func (c *File) Schedules(newFlags ScheduleFlags) (app string, all []queue.Schedule) {
	own := slices.DeleteFunc(slices.Clone(c.entries), func(e entry) bool { return !HasNoFlag(e.key) })
	limitsApp := ""
	for _, e := range c.distinct(own, "") {
		switch err := jobdata.CheckName("app", e.value.Value); {
		case e.key == schedulesKey:
			app, all = cmp.Or(app, scheduler.DefaultApp), c.scheduleList(e.value, newFlags)
		case e.key == limitsKey:
			limitsApp = scheduler.LimitsOnlyApp
		case isNull(e.value):
			c.fault(e.at, appKey, "app: "+errNothing.Error())
		case e.value.Kind == yaml.AliasNode:
			c.fault(e.at, appKey, "app: "+errAlias.Error())
		case err != nil:
			c.fault(positionOf(e.value), appKey, err.Error())
		default:
			app = e.value.Value
		}
	}
	return cmp.Or(app, limitsApp), all
}

// distinct returns the first entry for each key, and records a fault for each repetition.
func (c *File) distinct(entries []entry, setting string) (first []entry) {
	lines := map[string]int{}
	for _, e := range entries {
		if line, twice := lines[e.key]; twice {
			c.fault(e.at, cmp.Or(setting, e.key), fmt.Sprintf("%s: is set twice, first in line %d", cli.Clip(e.key), line))
			continue
		}
		lines[e.key], first = e.at.line, append(first, e)
	}
	return first
}

// fields returns the entries of a map in a setting.
func (c *File) fields(n *yaml.Node, setting string) []entry {
	var all []entry
	for pair := range slices.Chunk(n.Content, 2) {
		if pair[0].Kind != yaml.ScalarNode {
			c.fault(positionOf(pair[0]), setting, "a key must be plain text")
			continue
		}
		all = append(all, entry{pair[0].Value, positionOf(pair[0]), pair[1]})
	}
	return c.distinct(all, setting)
}

const scheduleForm = `schedules: must be a list such as [{name: nightly, cron: "30 2 * * *", kind: report}], or [] for none`

func (c *File) scheduleList(list *yaml.Node, newFlags ScheduleFlags) (all []queue.Schedule) {
	if list.Kind != yaml.SequenceNode {
		c.fault(positionOf(list), schedulesKey, scheduleForm)
		return nil
	}
	if len(list.Content) > queue.MaxSchedules {
		c.fault(positionOf(list), schedulesKey, fmt.Sprintf("schedules: must be at most %d", queue.MaxSchedules))
		return nil
	}
	lines := map[string]int{}
	for _, item := range list.Content {
		if item.Kind != yaml.MappingNode {
			c.fault(positionOf(item), schedulesKey, scheduleForm)
			continue
		}
		before := len(c.faults)
		flags, build := newFlags()
		switch s, err := build(c.scheduleFields(item, flags)); {
		case len(c.faults) > before: // err would only repeat these faults
		case err != nil:
			c.fault(positionOf(item), schedulesKey, err.Error())
		case lines[s.Name] > 0:
			c.fault(positionOf(item), schedulesKey, fmt.Sprintf("schedule %s: is named twice, first in line %d", s.Name, lines[s.Name]))
		default:
			lines[s.Name], all = item.Line, append(all, s)
			if warning, at := cron.Warning(s.Cron), positionOf(item); warning != "" {
				c.Warnings = append(c.Warnings, Fault{c.Path, at.line, at.column, schedulesKey, "schedule " + s.Name + ": " + warning})
			}
		}
	}
	return all
}

// pauseKeys are keys with which other schedulers turn a schedule off. They get an error that explains how to do
// that in Kelpie.
var pauseKeys = []string{"paused", "pause", "suspend", "suspended", "enabled", "disabled"}

// scheduleFields sets the flags of a schedule, and returns its name and payload.
func (c *File) scheduleFields(item *yaml.Node, flags *pflag.FlagSet) (name string, payload []byte) {
	flags.Var(cli.NameFlag(&name, "name", ""), "name", "")
	text := flags.String("payload", "", "")
	missing := []string{"name", "cron", "kind"}
	for _, e := range c.fields(item, schedulesKey) {
		if isNull(e.value) && slices.Contains(missing, e.key) {
			continue
		}
		missing = slices.DeleteFunc(missing, func(key string) bool { return key == e.key })
		f := SettingOf(flags, e.key)
		switch _, err := e.texts(nil); {
		case f == nil && slices.Contains(pauseKeys, e.key):
			c.fault(e.at, schedulesKey, fmt.Sprintf(`%q: is not a key of a schedule; "kelpie schedules pause NAME" stops one, also across restarts`, e.key))
		case f == nil:
			keys := cli.Map(Settings(flags), func(f *pflag.Flag) string { return SettingName(f.Name) })
			c.fault(e.at, schedulesKey, fmt.Sprintf("%q: is not a key of a schedule; the keys are %s", cli.Clip(e.key), strings.Join(keys, ", ")))
		case e.key == "payload" && errors.Is(err, errSingle):
			*text = string(c.toJSON(e.value))
		case e.key == "meta" && e.value.Kind == yaml.MappingNode:
			c.setMeta(e.value, f)
		case err != nil:
			c.fault(positionOf(e.value), schedulesKey, e.key+": "+err.Error())
		default:
			if err := f.Value.Set(e.value.Value); err != nil {
				c.fault(positionOf(e.value), schedulesKey, cli.ValueError(e.key, f, e.value.Value, err).Error())
			}
		}
	}
	if len(missing) > 0 {
		c.fault(positionOf(item), schedulesKey, "this schedule has no "+cli.JoinWords(missing, "and no"))
	}
	return name, []byte(*text)
}

// setMeta gives the pairs of a map to the flag --meta.
func (c *File) setMeta(pairs *yaml.Node, f *pflag.Flag) {
	for _, e := range c.fields(pairs, schedulesKey) {
		_, err := e.texts(nil)
		// Check the key alone first, because the flag would split it at an =.
		if err = cmp.Or(err, jobdata.MetaFault(queue.Meta{}.With(e.key, ""))); err == nil {
			err = f.Value.Set(e.key + "=" + e.value.Value)
		}
		if err != nil {
			c.fault(e.at, schedulesKey, "meta: "+err.Error())
		}
	}
}

// toJSON converts a payload from YAML to JSON. It works on the YAML nodes, so that keys keep their order, numbers
// their digits, and dates their text.
func (c *File) toJSON(n *yaml.Node) []byte {
	quote := func(s string) []byte {
		b, _ := cli.EncodeJSON(s) // a string cannot fail
		return b
	}
	switch tag := n.ShortTag(); {
	case n.Kind == yaml.AliasNode:
		c.fault(positionOf(n), schedulesKey, "payload: "+errAlias.Error())
	case n.Kind == yaml.MappingNode:
		pairs := cli.Map(c.fields(n, schedulesKey), func(e entry) []byte { return fmt.Appendf(nil, "%s:%s", quote(e.key), c.toJSON(e.value)) })
		return fmt.Appendf(nil, "{%s}", bytes.Join(pairs, []byte(",")))
	case n.Kind == yaml.SequenceNode:
		return fmt.Appendf(nil, "[%s]", bytes.Join(cli.Map(n.Content, c.toJSON), []byte(",")))
	case tag == "!!str", tag == "!!timestamp":
		return quote(n.Value)
	case tag == "!!null":
		return []byte("null")
	case tag != "!!bool" && tag != "!!int" && tag != "!!float":
		c.fault(positionOf(n), schedulesKey, "payload: "+errTag.Error())
	case json.Valid([]byte(strings.ToLower(n.Value))):
		return []byte(strings.ToLower(n.Value))
	default:
		c.fault(positionOf(n), schedulesKey, fmt.Sprintf("payload: %s is not a JSON number; put it in quotes if it is text", cli.Clip(n.Value)))
	}
	return nil
}
