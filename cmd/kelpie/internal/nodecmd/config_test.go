package nodecmd

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

var update = flag.Bool("update", false, "write the reference again")

// The page of the settings is written from the flags.
func TestTheReferenceIsThatOfTheFlags(t *testing.T) {
	t.Parallel()
	flags, text := New().Flags(), ""
	for _, topic := range configSections {
		text += "\n## " + topic.title + "\n\n"
		for _, s := range topic.samples {
			text += referenceEntry(flags.Lookup(s.flag))
		}
	}
	manual.CheckSection(t, "docs/reference/settings.md", text, *update)
}

func referenceEntry(f *pflag.Flag) string {
	says, def := explained(f)
	says = strings.NewReplacer("<", `\<`, "*", `\*`).Replace(cli.Capitalize(says))
	if _, isList := f.Value.(cli.ListValue); isList {
		says += " " + strings.TrimSpace(form(f))
	}
	if def != "none" {
		says += " Default: " + def + "."
	}
	if but := f.Annotations[reloadKey]; but != nil {
		says += " A reload applies it" + but[0] + "."
	}
	return fmt.Sprintf("- `%s`: %s\n", config.SettingName(f.Name), says)
}

// A new flag of a node must be added to the example, too.
func TestTheExampleHasEverySetting(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for _, topic := range configSections {
		for _, s := range topic.samples {
			seen[s.flag]++
		}
	}
	for _, f := range config.Settings(New().Flags()) {
		if seen[f.Name] != 1 {
			t.Errorf("--%s is %d times in configSections, want once", f.Name, seen[f.Name])
		}
		delete(seen, f.Name)
	}
	for name := range seen {
		t.Errorf("configSections has %s, which is not a setting", name)
	}
}

// Each setting that is a comment is valid if the # is removed.
func TestEveryCommentOfTheExampleCouldCount(t *testing.T) {
	t.Parallel()
	places := strings.NewReplacer("file:/etc/kelpie/webhook.secret", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "cred:kelpie.gossip", "a-passphrase-of-ours",
		"file:/etc/kelpie/notify.url", "https://chat.example/hook", "file:/etc/kelpie/alive.url", "https://monitor.example/ping",
		"cred:kelpie.outbox", "sqlite:///var/lib/shop/shop.db")
	tried := 0
	for line := range strings.Lines(exampleConfig("")) {
		key, _, _ := strings.Cut(strings.TrimPrefix(line, "#"), ":")
		if config.SettingOf(New().Flags(), key) == nil {
			continue
		}
		tried++
		cmd, _ := nodeCommand()
		c := config.Parse("example", []byte(places.Replace(strings.TrimPrefix(line, "#"))))
		c.Apply(cmd.Flags(), New().Flags())
		if err := c.Err(); err != nil || cli.OriginOf(cmd.Flags().Lookup(strings.ReplaceAll(key, "_", "-"))) != cli.FromFile {
			t.Errorf("%s: %v", line, err)
		}
	}
	if want := len(config.Settings(New().Flags())); tried != want {
		t.Errorf("%d settings found, want %d", tried, want)
	}
}

// read gives the settings of a text to the flags of a node.
func read(text string) (*Flags, error) {
	cmd, f := nodeCommand()
	c := config.Parse("f", []byte(text))
	c.Apply(cmd.Flags(), New().Flags())
	return f, c.Err()
}

func TestAFileSaysWhatItsFlagsSay(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		text, flag, want string
	}{
		"a number":                          {"workers: 20", "workers", "20"},
		"a number in quotes":                {`workers: "20"`, "workers", "20"},
		"a duration":                        {"lease: 1m30s", "lease", "1m30s"},
		"a name that looks like a number":   {"name: 007", "name", "007"},
		"the text of the flag":              {"queues: mail=3,web", "queues", "mail=3,web"},
		"a list":                            {"queues: [mail=3, web]", "queues", "mail=3,web"},
		"a list of lines":                   {"queues:\n  - mail=3\n  - web", "queues", "mail=3,web"},
		"a list whose element is the text":  {"queues: ['a=3,b', c]", "queues", "a=3,b,c"},
		"a map":                             {"queues: {mail: 3, web: 1}", "queues", "mail=3,web=1"},
		"a list of maps":                    {"queues:\n  - mail: 3\n  - web", "queues", "mail=3,web"},
		"an empty list where none is known": {"join: []", "join", ""},
		"a program with a comma":            {"command:\n  - a=touch x,y", "command", "a=touch x,y"},
		"programs, a line each":             {"command: |\n  a=touch x\n  b=touch y", "command", "a=touch x\nb=touch y"},
		"a program as a list":               {`command: {a: [touch, "x y", 7]}`, "command", `a=["touch","x y","7"]`},
		"true":                              {"strict: true", "strict", "true"},
		"nothing":                           {"", "workers", "10"},
		"only comments":                     {"# workers: 20\n", "workers", "10"},
		"an empty document":                 {"---\n", "workers", "10"},
		"Windows":                           {"\ufeffworkers: 20\r\nstrict: true\r\n", "workers", "20"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd, _ := nodeCommand()
			c := config.Parse("f", []byte(tt.text))
			c.Apply(cmd.Flags(), New().Flags())
			if got := cmd.Flags().Lookup(tt.flag).Value.String(); got != tt.want || c.Err() != nil {
				t.Errorf("--%s is %q, want %q; %v", tt.flag, got, tt.want, c.Err())
			}
		})
	}
}

func TestAFaultOfAFileHasItsPlace(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ text, want string }{
		"a value outside its rule":      {"strict: true\nworkers: 0", `f:2:10: workers "0": must be 1 to 100000, or off`},
		"the element of a list":         {"join: [a, b]\nqueues: [a, b=0]", `f:2:13: queues "b=0": the weight of queue b must be 1 to 1000`},
		"the value in a map":            {"queues:\n  a: 1\n  b: many", `f:3:6: queues "b=many": the weight`},
		"a word that YAML 1.1 knows":    {"strict: on", `f:1:9: strict "on": must be true or false`},
		"a setting in capitals":         {"Workers: 3", `f:1:1: Workers: is not a setting; did you mean workers?`},
		"something else":                {"database: x", `f:1:1: database: is not a setting`},
		"a flag that is not a setting":  {"config: x", `f:1:1: config: is not a setting`},
		"a hidden flag":                 {"chaos: x", `f:1:1: chaos: is not a setting`},
		"help":                          {"help: true", `f:1:1: help: is not a setting`},
		"a merge":                       {"<<: {workers: 3}", `f:1:1: this is not a setting`},
		"an address without its key":    {"redis://:geheim@h: 6379", `f:1:1: this is not a setting`},
		"a key that is a list":          {"[a]: 3", `f:1:1: is not the name of a setting`},
		"a map for a plain list":        {"join: {a: b}", `f:1:7: join: must be a list, not a map`},
		"no value for one in a list":    {"queues: [a, ~]", `f:1:9: queues: has no value`},
		"an empty list with a default":  {"queues: []", `f:1:9: queues: has no value; remove the line to get the default`},
		"an alias":                      {"name: &a x\nprefix: *a", `f:2:9: prefix: must be a value, not a YAML alias (*)`},
		"a list that holds itself":      {"join: &a [*a]", `f:1:7: join: must not be a nested list`},
		"a text where settings belong":  {"workers", `f:1:1: must be settings`},
		"a file that is no text":        {"\x00\x01", `f:1:1: is not YAML`},
		"a colon too many":              {"name: a: b", `f:1:8: is not YAML`},
		"a program without its name":    {"command: [touch]", `f:1:11: command "touch": must be KIND=PROGRAM ARGUMENTS`},
		"a credential outside its home": {"redis: cred:../x", `f:1:8: redis: must be cred:NAME, without a folder`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := read(tt.text)
			if err == nil || !strings.HasPrefix(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") || cli.CodeOf(err) != cli.ExitConfig {
				t.Errorf("%v, want %s", err, tt.want)
			}
		})
	}
}

// Any text is refused with places in it, or means the same when it is read again.
func FuzzConfigFile(f *testing.F) {
	good, err := os.ReadFile(filepath.Join("..", "..", "testdata", "config.txtar"))
	if err != nil {
		f.Fatal(err)
	}
	for part := range strings.SplitSeq(string(good), "\n-- ") {
		_, text, _ := strings.Cut(part, " --\n")
		f.Add(text)
	}
	f.Add(exampleConfig("mail"))
	f.Add("webhook_secret: &x geheim\nredis: *x\n")
	f.Add("gossip_key: {geheim: geheim}")
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "file:") || strings.Contains(text, "cred:") {
			return // no other files
		}
		_, err := read(text)
		_, again := read(text)
		if (err == nil) != (again == nil) {
			t.Fatalf("%v, then %v", err, again)
		}
		if err == nil {
			return
		}
		// What is missing at the end is missed one line behind.
		lines := strings.Count(text, "\n") + strings.Count(text, "\r") + strings.Count(text, "\u0085") + strings.Count(text, "\u2028") + strings.Count(text, "\u2029") + 1
		var all config.Faults
		if !errors.As(err, &all) {
			t.Fatalf("%v has no places", err)
		}
		for _, one := range all {
			if one.Line < 1 || one.Line > lines+1 || one.Column < 1 {
				t.Errorf("%v: there are %d lines", one, lines)
			}
			if strings.ContainsAny(one.Fault, "\n") {
				t.Errorf("%q has more than one line", one.Fault)
			}
		}
	})
}

func TestSecretOfAReceiverMayBeKeptElsewhere(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "a=b")
	if err := os.WriteFile(file, []byte("whsec_AAAA==\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for given, want := range map[string]string{
		"whsec_AAAA==":              "whsec_AAAA==",
		"shop.example=whsec_AAAA==": "shop.example=whsec_AAAA==",
		"file:" + file:              "whsec_AAAA==",
		"shop.example=file:" + file: "shop.example=whsec_AAAA==",
	} {
		if got, err := parseHookSecret(given); err != nil || got != want {
			t.Errorf("%s became %q, want %q: %v", given, got, want, err)
		}
	}
	if _, err := parseHookSecret("shop.example="); err == nil {
		t.Error("a host without a secret is accepted")
	}
}
