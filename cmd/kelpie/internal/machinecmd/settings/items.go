package settings

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/queue"
)

// Suppose that somebody has added the queue "video" on one host, and the operator's file later adds the queue
// "mail". If the setting queues were compared as a whole, that would be a conflict. So settings that are lists are
// split into items, such as one queue or one schedule, and files are compared and merged item by item. The values
// of items are normalized, so that two ways to write the same YAML count as equal.

// id identifies an item. name is the name of a queue, a command, a schedule or the like, or "" if the item is a
// whole setting.
type id struct{ setting, name string }

// item is the smallest part of the settings in which a host can differ from the other hosts.
type item struct {
	id
	value string     // normalized, for comparisons
	node  *yaml.Node // for writing it back; a named item has the form of a list element
}

// plain returns a YAML value on one line, in the same form however it was written.
func plain(n *yaml.Node) string {
	parts := cli.Map(n.Content, plain)
	switch n.Kind {
	case yaml.SequenceNode:
		return "[" + strings.Join(parts, ", ") + "]"
	case yaml.MappingNode:
		var pairs []string
		for pair := range slices.Chunk(parts, 2) {
			pairs = append(pairs, pair[0]+": "+pair[1])
		}
		return "{" + strings.Join(pairs, ", ") + "}"
	}
	isQuotedNumber := n.ShortTag() == "!!str" && (&yaml.Node{Kind: yaml.ScalarNode, Value: n.Value}).ShortTag() != "!!str"
	if isQuotedNumber || strings.ContainsAny(n.Value, "\n\",[]{}") { // in a payload, "1" and 1 must stay different
		return strconv.Quote(n.Value)
	}
	return n.Value
}

// items splits a setting into its items. A list of secrets stays one item, because their order matters, and because
// they have no names that could be shown.
func (e entry) items() []item {
	_, isList := nodeFlags()[e.name()].(cli.ListValue)
	if isSecret(e.name()) || !isList && e.name() != "schedules" && e.name() != "limits" {
		return []item{{id{e.name(), ""}, plain(e.value), e.value}}
	}
	return e.split(e.value)
}

func (e entry) split(n *yaml.Node) (all []item) {
	switch {
	case n.Kind == yaml.SequenceNode:
		for _, element := range n.Content {
			all = append(all, e.split(element)...)
		}
	case n.Kind == yaml.MappingNode && e.name() == "schedules":
		var schedule struct{ Name string }
		_ = n.Decode(&schedule) // if the schedule is malformed, the check on the host reports that
		all = append(all, item{id{e.name(), schedule.Name}, plain(n), n})
	case n.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			all = append(all, item{id{e.name(), pair[0].Value}, pair[0].Value + "=" + plain(pair[1]), mapping(pair...)})
		}
	default:
		separator := "\n"
		if _, splits := nodeFlags()[e.name()].(cli.CommaValue); splits {
			separator = ","
		}
		for text := range strings.SplitSeq(strings.TrimSpace(n.Value), separator) {
			text = strings.TrimSpace(text)
			name, _, _ := strings.Cut(text, "=")
			all = append(all, item{id{e.name(), name}, text, scalar(text)})
		}
	}
	return all
}

// items returns the items of all settings. A file without the setting queues gets an item for the default queue, so
// that a queue which one host adds comes beside the default queue, and does not replace it.
func (f File) items() (all []item) {
	for _, e := range f {
		all = append(all, e.items()...)
	}
	if !f.has("queues") {
		all = append(all, item{id{"queues", queue.DefaultQueue}, queue.DefaultQueue, scalar(queue.DefaultQueue)})
	}
	return all
}

// index holds the items of a file by their id. Looking up a missing item gives the value "".
type index map[id]item

func (f File) index() index {
	all := index{}
	for _, i := range f.items() {
		all[i.id] = i
	}
	return all
}

// idsOf returns the ids of the items in the files, each once, in the order in which they first appear.
func idsOf(files ...File) (ids []id) {
	seen := map[id]bool{}
	for _, f := range files {
		for _, i := range f.items() {
			if !seen[i.id] {
				seen[i.id] = true
				ids = append(ids, i.id)
			}
		}
	}
	return ids
}

// combine builds a file from several files. For each id that occurs in them, pick returns the item to use, or the
// zero item to leave it out.
func combine(pick func(id) item, files ...File) (result File) {
	var names []string
	for _, e := range slices.Concat(files...) {
		if !slices.Contains(names, e.name()) {
			names = append(names, e.name())
		}
	}
	picked := map[string][]item{}
	for _, id := range idsOf(files...) {
		if i := pick(id); i.node != nil {
			picked[id.setting] = append(picked[id.setting], i)
		}
	}
	for _, name := range names {
		result = append(result, entryOf(name, picked[name], files)...)
	}
	return result
}

func sortedValues(items []item) []string {
	return slices.Sorted(slices.Values(cli.Map(items, func(i item) string { return i.value })))
}

// entryOf turns the items of one setting back into an entry. If one of the files has exactly these items, the entry
// of the first such file is reused, with its style and comments. The result is empty for a setting that is left at
// its default.
func entryOf(name string, items []item, files []File) File {
	for _, f := range files {
		written := slices.DeleteFunc(f.only(name).items(), func(i item) bool { return i.setting != name })
		if slices.Equal(sortedValues(written), sortedValues(items)) {
			return f.only(name)
		}
	}
	list := sequence(cli.Map(items, func(i item) *yaml.Node { return i.node })...)
	switch {
	case len(items) == 0:
		return nil
	case name == "limits":
		list = mapping(slices.Concat(cli.Map(list.Content, func(pair *yaml.Node) []*yaml.Node { return pair.Content })...)...)
	}
	return File{{scalar(name), list}}
}

// Difference describes an item that has different values in two files. The value "" means that the item is missing,
// and a secret is shown as "(secret)".
type Difference struct {
	Setting string `json:"setting"`
	From    string `json:"from"`
	To      string `json:"to"`
}

func (d Difference) String() string {
	switch {
	case d.From == "":
		return d.Setting + ": adds " + d.To
	case d.To == "":
		return d.Setting + ": removes " + d.From
	case d.From == d.To:
		return d.Setting + ": has another secret"
	}
	return d.Setting + ": changes " + d.From + " to " + d.To
}

func differenceOf(id id, from, to index) Difference {
	return Difference{id.setting, from[id].shown(), to[id].shown()}
}

// Compare returns the items that differ between two files. A different order of the queues also counts as a
// difference.
func Compare(from, to File) (all []Difference) {
	before, after := from.index(), to.index()
	for _, id := range idsOf(to, from) {
		if before[id].value != after[id].value {
			all = append(all, differenceOf(id, before, after))
		}
	}
	order := func(f File) string {
		return strings.Join(cli.Map(f.only("queues").items(), func(i item) string { return i.name }), ", ")
	}
	if order(from) != order(to) && !slices.ContainsFunc(all, func(d Difference) bool { return d.Setting == "queues" }) {
		all = append(all, Difference{"queues", "the order " + order(from), order(to)})
	}
	return all
}
