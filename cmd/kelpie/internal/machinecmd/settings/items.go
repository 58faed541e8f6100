package settings

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/queue"
)

// id names the smallest part that a host can have of its own: a queue, a command, a schedule, or a whole setting.
type id struct{ setting, name string }

// item is such a part.
type item struct {
	id
	value string     // the same for each way to write it
	node  *yaml.Node // as an element of a list, if it has a name
}

// plain returns a value on one line, without its style.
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
	if isQuotedNumber || strings.ContainsAny(n.Value, "\n\",[]{}") { // a payload keeps its types
		return strconv.Quote(n.Value)
	}
	return n.Value
}

// items splits a setting. Secrets stay together, since their order counts, and they have no names to show.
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
		_ = n.Decode(&schedule) // the check of the host reports a wrong one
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

// items has the default queue unless the file names queues, so that a host's own queue does not take its place.
func (f File) items() (all []item) {
	for _, e := range f {
		all = append(all, e.items()...)
	}
	if !f.has("queues") {
		all = append(all, item{id{"queues", queue.DefaultQueue}, queue.DefaultQueue, scalar(queue.DefaultQueue)})
	}
	return all
}

// index finds the items of a file. A missing one has the value "".
type index map[id]item

func (f File) index() index {
	all := index{}
	for _, i := range f.items() {
		all[i.id] = i
	}
	return all
}

// idsOf returns those of some files, each once, in their order.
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

// combine returns a file with the items that pick chooses from some files. A setting is written as in the first
// of them that has just its items.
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

// entryOf returns no entry for a setting that has its default.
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

// Difference is an item with two values. "" stands for none, and a secret is not shown.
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

// Compare returns what changes from one file to another.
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
