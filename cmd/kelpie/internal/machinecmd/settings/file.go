// Package settings composes the kelpie.yaml of each host from the operator's one file. It does no I/O.
//
// A host has one file, which may be edited by hand. So a new file of the operator is
// merged into it: what differs from the file that was applied last is the host's own.
package settings

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// File has settings, in their order.
type File []entry

type entry struct{ key, value *yaml.Node }

func (e entry) name() string { return e.key.Value }

// ofHost are the settings that differ from host to host, and that the operator's file does not have.
var ofHost = []string{"redis", "name", "state_dir", "gossip", "gossip_advertise", "http", "http_tokens", "http_cert", "http_key", "http_plain"}

var nodeFlags = sync.OnceValue(func() map[string]pflag.Value {
	all := map[string]pflag.Value{}
	for _, f := range config.Settings(nodecmd.New().Flags()) {
		all[config.SettingName(f.Name)] = f.Value
	}
	return all
})

// Parse reads a file without checking its values. path names it in an error.
func Parse(path, text string) (f File, _ error) {
	decoded := plaintext.Decode([]byte(text))
	if err := config.Parse(path, decoded).Err(); err != nil {
		return nil, err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(decoded, &document); err != nil || len(document.Content) == 0 {
		return nil, err
	}
	for pair := range slices.Chunk(document.Content[0].Content, 2) {
		if f.has(pair[0].Value) {
			return nil, fmt.Errorf("%s:%d: %s: is set twice", path, pair[0].Line, cli.Clip(pair[0].Value))
		}
		pair[0].Style = 0 // no quotes
		f = append(f, entry{pair[0], pair[1]})
	}
	return f, nil
}

// Check reads the operator's file, and finds the faults that no host is needed for.
func Check(c *config.File) (f File, warnings []string, _ error) {
	for _, name := range c.Remove(func(name string) bool { return slices.Contains(ofHost, name) }) {
		warnings = append(warnings, fmt.Sprintf("%s: %s belongs to each host, so it is left out", c.Path, name))
	}
	c.Remove(isSecret) // they may name files of the hosts
	c.Apply(nodecmd.New().Flags(), nodecmd.New().Flags())
	c.Schedules(jobs.ScheduleFlags)
	c.Limits()
	if err := c.Err(); err != nil {
		return nil, nil, err
	}
	f, err := Parse(c.Path, c.Source)
	return f.shared(), append(warnings, cli.Map(c.Warnings, config.Fault.String)...), err
}

func (f File) where(holds func(name string) bool) File {
	return slices.DeleteFunc(slices.Clone(f), func(e entry) bool { return !holds(e.name()) })
}

func (f File) only(names ...string) File {
	return f.where(func(name string) bool { return slices.Contains(names, name) })
}

func (f File) has(name string) bool { return len(f.only(name)) > 0 }

// shared leaves out what belongs to one host.
func (f File) shared() File {
	return f.where(func(name string) bool { return !slices.Contains(ofHost, name) })
}

// String returns YAML in which each setting begins a line, as the scripts of the hosts need it.
func (f File) String() string {
	var text bytes.Buffer
	for _, e := range f {
		one, _ := yaml.Dump(mapping(e.key, e.value), yaml.WithV4Defaults(), yaml.WithLineWidth(-1), yaml.WithCompactSeqIndent(false)) // it was YAML before
		text.Write(one)
	}
	return text.String()
}

func scalar(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value}
}

func mapping(content ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Content: content}
}

func sequence(content ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.SequenceNode, Content: content}
}

func withoutComments(n *yaml.Node) *yaml.Node {
	bare := *n
	bare.HeadComment, bare.LineComment, bare.FootComment = "", "", ""
	bare.Content = cli.Map(n.Content, withoutComments)
	return &bare
}

const (
	headOfShared = `# "kelpie machines apply --settings FILE" has written this file. You may edit it, and reload the
# node. What you change on this host alone stays when the command runs again.

`
	headOfHost = "\n# These belong to this host. The command leaves them alone.\n"
)

// forHost returns a whole kelpie.yaml.
func forHost(shared, own File) string {
	bare := cli.Map(own, func(e entry) entry { return entry{withoutComments(e.key), withoutComments(e.value)} })
	return headOfShared + shared.String() + headOfHost + File(bare).String()
}
