// Package config reads the settings file of a node, kelpie.yaml.
//
// Each key is the name of a flag of "kelpie node", with _ in place of -, and its value is passed to that flag. So
// the file, the environment variables and the command line obey the same rules. Only app, schedules and limits have
// no flag.
//
// Reading does not stop at the first mistake. All faults are collected with their line and column, so that the user
// can correct them in one go. The messages leave out the values of secret settings, and other text that is likely
// to be a password.
package config

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

const (
	Off     = "off" // given instead of a path, it means that no file is read
	maxFile = 1 << 20
)

// DefaultPath is the file that is read if none is named.
var DefaultPath = "/etc/kelpie/kelpie.yaml"

// AddFlag adds --config.
func AddFlag(cmd *cobra.Command, v *string) {
	cmd.Flags().StringVar(v, "config", "", "`FILE` with the settings of this machine's node, or off (default "+DefaultPath+", if it exists)")
}

type position struct{ line, column int }

func positionOf(n *yaml.Node) position { return position{n.Line, n.Column} }

// entry is a setting in a file.
type entry struct {
	key   string
	at    position
	value *yaml.Node
}

// File is a configuration file that was read, with its faults.
type File struct {
	Path     string
	Revision string // the time of the file's last change, as the revision of its schedules and limits
	Source   string // its text
	Warnings Faults
	entries  []entry
	faults   Faults
}

// Fault is one fault in a configuration file.
type Fault struct {
	File    string `json:"file"`
	Line    int    `json:"line"`
	Column  int    `json:"column"`
	Setting string `json:"setting"` // "" if the fault belongs to no single setting
	Fault   string `json:"fault"`   // the whole sentence, without secrets
}

func (f Fault) String() string { return fmt.Sprintf("%s:%d:%d: %s", f.File, f.Line, f.Column, f.Fault) }

// Faults are an error with one line for each fault.
type Faults []Fault

func (f Faults) Error() string { return strings.Join(cli.Map(f, Fault.String), "\n") }

func (c *File) fault(at position, setting, sentence string) {
	c.faults = append(c.faults, Fault{c.Path, at.line, at.column, setting, sentence})
}

// hasFault reports whether a setting has a fault already.
func (c *File) hasFault(key string) bool {
	return slices.ContainsFunc(c.faults, func(f Fault) bool { return f.Setting == key })
}

// Err returns all faults in the order of the file, or nil. c may be nil.
func (c *File) Err() error {
	if c == nil || len(c.faults) == 0 {
		return nil
	}
	slices.SortStableFunc(c.faults, func(a, b Fault) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})
	return cli.Errorf(cli.ExitConfig, `"kelpie config example" explains every setting`, "%w", c.faults)
}

// CheckNotEmpty refuses a file that has only white space or zero bytes. A failed template,
// a full disk or a crash leaves such a file, and applying it would remove all settings.
func (c *File) CheckNotEmpty() error {
	isContent := func(r rune) bool { return !unicode.IsSpace(r) && r != 0 }
	if strings.ContainsFunc(c.Source, isContent) {
		return nil
	}
	return cli.Errorf(cli.ExitConfig, "", "%s is empty; a file with only a comment removes all settings", c.Path)
}

// Find reads the file at path, or the default file if path is "". It is no error if the default file is missing or
// this user may not read it. c is then nil, and in the second case unreadable is the file's path.
func Find(path string) (c *File, unreadable string, err error) {
	named := path != ""
	path = cmp.Or(path, DefaultPath)
	if path == Off || path == "" {
		return nil, "", nil
	}
	text, err := readFile(path, maxFile)
	switch {
	case err == nil:
		c = Parse(path, text)
		if info, err := os.Stat(path); err == nil {
			c.Revision = info.ModTime().UTC().Format("2006-01-02T15:04:05.000Z")
		}
		return c, "", nil
	case !named && errors.Is(err, fs.ErrNotExist):
		return nil, "", nil
	case !named && errors.Is(err, fs.ErrPermission):
		return nil, path, nil
	}
	return nil, "", cli.Errorf(cli.ExitConfig, "", "%s: %w", path, cli.FileError(err))
}

// readFile reads a text file of limited size.
func readFile(path string, most int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, int64(most)+1))
	if err == nil && len(text) > most {
		err = fmt.Errorf("must be at most %d bytes", most)
	}
	if err != nil {
		return nil, err
	}
	return plaintext.Decode(text), nil
}

// Parse splits the text of a file into its settings, and records faults of syntax. Apply checks the values.
func Parse(path string, text []byte) *File {
	c := &File{Path: path, Source: string(text)}
	for i, line := range bytes.Split(text, []byte("\n")) {
		if err := plaintext.Check(line); err != nil {
			c.fault(position{i + 1, 1}, "", err.Error())
			return c
		}
	}
	loader, err := yaml.NewLoader(bytes.NewReader(text))
	var doc, more yaml.Node
	if err == nil {
		err = loader.Load(&doc)
	}
	if err == nil {
		if err = loader.Load(&more); err == nil {
			c.fault(positionOf(&more), "", "a second document begins here: all settings must be in one")
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		c.syntaxFault(err, strings.Split(string(text), "\n"))
		return c
	}
	if len(doc.Content) == 0 || isNull(doc.Content[0]) {
		return c
	}
	top := doc.Content[0]
	if top.Kind != yaml.MappingNode {
		c.fault(positionOf(top), "", "must be settings, such as workers: 20")
		return c
	}
	for pair := range slices.Chunk(top.Content, 2) {
		if key := pair[0]; key.Kind != yaml.ScalarNode {
			c.fault(positionOf(key), "", "is not the name of a setting")
		} else {
			c.entries = append(c.entries, entry{key.Value, positionOf(key), pair[1]})
		}
	}
	return c
}

// syntaxFault records why a file is not valid YAML. For common mistakes, such as a tab or a no-break space, it
// gives its own advice instead of the parser's message. It also replaces the parser's messages about anchors,
// because they quote a part of the file, which may be a password.
func (c *File) syntaxFault(err error, lines []string) {
	at, why := position{1, 1}, "is not YAML"
	if load, ok := errors.AsType[*yaml.LoadError](err); ok {
		mark := load.Mark
		if strings.Contains(load.ContextMsg, "quoted") || strings.Contains(load.ContextMsg, "flow") {
			mark = load.ContextMark // point at the quote or bracket that is not closed, and not at the end of the file
		}
		at = position{max(mark.Line, 1), max(mark.Column, 1)}
		why = load.Message
		if load.ContextMsg != "" {
			why = load.ContextMsg + ", " + why
		}
		if strings.Contains(why, "anchor") {
			why = "a value that begins with * or & must be in quotes"
		}
		why = "is not YAML: " + why
	}
	for i := min(at.line, len(lines)); i > 0 && i >= at.line-1; i-- { // a value can continue in the next line
		switch line := lines[i-1]; {
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t"):
			c.fault(position{i, 1}, "", "this line starts with a tab: indent with spaces")
			return
		case strings.Contains(line, "cron: *"), strings.Contains(line, "cron: @"):
			c.fault(position{i, 1}, "", "a cron expression that begins with * or @ must be in quotes")
			return
		case strings.Contains(line, "\u00a0"):
			c.fault(position{i, 1}, "", "this line has a no-break space: replace it by a space")
			return
		}
	}
	c.fault(at, "", why)
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

var (
	errNothing = errors.New("has no value; remove the line to get the default")
	errSingle  = errors.New("must be one value, not several")
	errAlias   = errors.New("must be a value, not a YAML alias (*)")
	errTag     = errors.New("must be a value without a tag (!)")
	errPairs   = errors.New("must be a list, not a map")
	errNested  = errors.New("must not be a nested list")
)

// text is one value of a setting.
type text struct {
	string
	at position
}

// texts returns the values of a setting as the strings that its flag's Set method takes. With a nil flag, only a
// single value is accepted.
func (e entry) texts(flag any) (all []text, err error) {
	list, isList := flag.(cli.ListValue)
	switch n := e.value; {
	case n.Kind == yaml.ScalarNode, n.Kind == yaml.AliasNode:
		return scalar(n, "")
	case !isList:
		return nil, errSingle
	case n.Kind == yaml.MappingNode:
		return pairs(n, list)
	}
	for _, item := range e.value.Content {
		var some []text
		err := errNested
		switch item.Kind {
		case yaml.ScalarNode:
			some, err = scalar(item, "")
		case yaml.MappingNode:
			some, err = pairs(item, list)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// pairs reads {mail: 3, web: 1} as mail=3 and web=1. A value that is a list becomes JSON,
// as --command takes it.
func pairs(n *yaml.Node, flag cli.ListValue) (all []text, err error) {
	if !flag.TakesPairs() {
		return nil, errPairs
	}
	for pair := range slices.Chunk(n.Content, 2) {
		name, value := pair[0], pair[1]
		if name.Kind != yaml.ScalarNode {
			return nil, errNested
		}
		if value.Kind == yaml.SequenceNode {
			var words []string
			if err := value.Decode(&words); err != nil {
				return nil, errNested
			}
			b, err := json.Marshal(words)
			if err != nil {
				return nil, err
			}
			all = append(all, text{name.Value + "=" + string(b), positionOf(value)})
			continue
		}
		one, err := scalar(value, name.Value+"=")
		if err != nil {
			return nil, err
		}
		all = append(all, one...)
	}
	return all, nil
}

// scalar returns a single value as it is written, whatever its YAML type is, with the prefix "before" put in front.
func scalar(n *yaml.Node, before string) ([]text, error) {
	switch {
	case n.Kind == yaml.AliasNode:
		return nil, errAlias
	case n.Kind != yaml.ScalarNode:
		return nil, errNested
	case isNull(n):
		return nil, errNothing
	case !strings.HasPrefix(n.ShortTag(), "!!"):
		return nil, errTag
	}
	return []text{{before + n.Value, positionOf(n)}}, nil
}

// Remove takes the unwanted settings out of the file, and returns their keys.
func (c *File) Remove(unwanted func(key string) bool) (removed []string) {
	c.entries = slices.DeleteFunc(c.entries, func(e entry) bool {
		if unwanted(e.key) {
			removed = append(removed, e.key)
		}
		return unwanted(e.key)
	})
	return removed
}

// Text returns the settings as YAML.
func (c *File) Text() ([]byte, error) {
	top := &yaml.Node{Kind: yaml.MappingNode}
	for _, e := range c.entries {
		top.Content = append(top.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: e.key}, e.value)
	}
	return yaml.Marshal(top)
}
