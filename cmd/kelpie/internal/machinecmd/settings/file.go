// Package settings composes the kelpie.yaml of each host from the one file in which the operator keeps the settings
// of all nodes. It does no I/O.
//
// The operator's file cannot simply be copied to the hosts. Some settings belong to one host, such as its
// addresses, and somebody may have edited a host's file by hand. So the operator's file is merged into the host's
// file: see merge.go. This file reads and writes such files as lists of YAML nodes, which keeps the order and the
// comments of the settings.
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

// File is a list of settings, in the order in which they were written.
type File []entry

type entry struct{ key, value *yaml.Node }

func (e entry) name() string { return e.key.Value }

// ofHost names the settings that belong to one host. They are never taken from the operator's file.
var ofHost = []string{"redis", "name", "state_dir", "gossip", "gossip_advertise", "http", "http_tokens", "http_cert", "http_key", "http_plain"}

// nodeFlags returns the flags of "kelpie node" by the name of their setting. The type of a flag shows whether its
// setting is a list or a secret.
var nodeFlags = sync.OnceValue(func() map[string]pflag.Value {
	all := map[string]pflag.Value{}
	for _, f := range config.Settings(nodecmd.New().Flags()) {
		all[config.SettingName(f.Name)] = f.Value
	}
	return all
})

// Parse reads the text of a settings file without checking its values. path is used only in errors.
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
		pair[0].Style = 0 // write the name without quotes
		f = append(f, entry{pair[0], pair[1]})
	}
	return f, nil
}

// Check reads the operator's file, and reports the faults that can be found without a host. Settings that belong to
// one host are left out, each with a warning.
func Check(c *config.File) (f File, warnings []string, _ error) {
	for _, name := range c.Remove(func(name string) bool { return slices.Contains(ofHost, name) }) {
		warnings = append(warnings, fmt.Sprintf("%s: %s belongs to each host, so it is left out", c.Path, name))
	}
	c.Remove(isSecret) // they cannot be checked here, because they may name files on the hosts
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

// shared returns the file without the settings that belong to one host.
func (f File) shared() File {
	return f.where(func(name string) bool { return !slices.Contains(ofHost, name) })
}

// String returns the file as YAML. Each setting begins a line, because the shell scripts on the hosts find settings
// that way.
func (f File) String() string {
	var text bytes.Buffer
	for _, e := range f {
		// This cannot fail, because the nodes came from YAML.
		one, _ := yaml.Dump(mapping(e.key, e.value), yaml.WithV4Defaults(), yaml.WithLineWidth(-1), yaml.WithCompactSeqIndent(false))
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

// forHost returns the text of a whole kelpie.yaml: the shared settings, and then the settings that belong to the
// host.
func forHost(shared, own File) string {
	bare := cli.Map(own, func(e entry) entry { return entry{withoutComments(e.key), withoutComments(e.value)} })
	return headOfShared + shared.String() + headOfHost + File(bare).String()
}
