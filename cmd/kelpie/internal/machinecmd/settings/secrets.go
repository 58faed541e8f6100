package settings

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/outboxcmd"
	notices "github.com/kelpiehq/kelpie/internal/ops/notifier"
)

// A kelpie.yaml may contain secrets, such as a webhook's secret or the URL of a database. They must not appear in a
// backup, in the output of "kelpie machines settings", or in a list of changes. So each secret is replaced by a
// reference to a file, such as "file:/etc/kelpie/secrets/webhook_secret". The result is still a valid settings
// file. If the operator applies it unchanged, each host keeps its real secret.

// secretsFolder is the folder in the references that stand in for secrets.
const secretsFolder = "/etc/kelpie/secrets/"

func isSecret(name string) bool {
	_, is := nodeFlags()[name].(cli.SecretValue)
	return is
}

// isKnown reports whether name is a setting of a node. The value of an unknown setting is never shown, because the
// name may be a misspelling of a secret setting.
func isKnown(name string) bool { return nodeFlags()[name] != nil || config.HasNoFlag(name) }

// secretValue is one value of a secret setting.
type secretValue struct {
	host string // the prefix "HOST=", if this is the secret for the webhooks to one host
	text string
}

func (e entry) secretValues() (all []secretValue) {
	nodes := []*yaml.Node{e.value}
	if e.value.Kind != yaml.ScalarNode {
		nodes = e.value.Content
	}
	for _, n := range nodes {
		texts := []string{n.Value}
		if _, splits := nodeFlags()[e.name()].(cli.CommaValue); splits {
			texts = strings.Split(n.Value, ",")
		} else if e.name() == "outbox" {
			texts = outboxcmd.SplitURLs(n.Value)
		}
		for _, text := range texts {
			v := secretValue{text: strings.TrimSpace(text)}
			if host, secret, found := nodecmd.CutHookHost(v.text); found && e.name() == "webhook_secret" {
				v = secretValue{host + "=", secret}
			}
			all = append(all, v)
		}
	}
	return all
}

// isPublic reports whether a value of a secret setting reveals nothing, such as a reference to a file.
func isPublic(name, text string) bool {
	switch {
	case config.IsReference(text):
		return true
	case name == "gossip_key":
		return text == "redis" || text == "off"
	case name == "notify":
		return !notices.Target(text).IsURL() && notices.Target(text).Check() == nil
	}
	return name == "outbox" && strings.HasPrefix(text, "sqlite:")
}

// hidden returns the entry with a reference to a file in the place of each secret.
func (e entry) hidden() entry {
	e = entry{withoutComments(e.key), withoutComments(e.value)} // a comment may contain an old secret
	if !isSecret(e.name()) {
		return e
	}
	list, hidden := sequence(), 0
	list.Style = yaml.FlowStyle
	for _, v := range e.secretValues() {
		if !isPublic(e.name(), v.text) {
			hidden++
			v.text = "file:" + secretsFolder + strings.TrimSuffix(fmt.Sprint(e.name(), "-", hidden), "-1")
		}
		list.Content = append(list.Content, scalar(v.host+v.text))
	}
	switch {
	case hidden == 0:
		return e
	case len(list.Content) == 1:
		return entry{e.key, list.Content[0]}
	}
	return entry{e.key, list}
}

// WithoutSecrets returns the file with a reference in the place of each secret. It also leaves out comments and
// unknown settings, because they may contain secrets.
func (f File) WithoutSecrets() File { return cli.Map(f.where(isKnown), entry.hidden) }

// withSecretsOf undoes WithoutSecrets for one host: a setting that equals the hidden form of the host's own setting
// gets the host's real value back. So the output of "kelpie machines settings" can be applied as it is.
func (f File) withSecretsOf(host File) File {
	return cli.Map(f, func(e entry) entry {
		if own := host.only(e.name()); isSecret(e.name()) && len(own) > 0 && plain(own[0].hidden().value) == plain(e.value) {
			return entry{e.key, own[0].value}
		}
		return e
	})
}

func (i item) shown() string {
	switch {
	case i.node == nil:
		return ""
	case !isKnown(i.setting), isSecret(i.setting) && plain(entry{scalar(i.setting), i.node}.hidden().value) != i.value:
		return "(secret)"
	}
	return i.value
}

// Secret is a file that a setting needs on each host.
type Secret struct{ Setting, Path string }

// Secrets returns the files of secrets that the settings of the hosts refer to.
func (all Hosts) Secrets() (found []Secret) {
	for _, e := range slices.Concat(cli.Map(all, func(h Host) File { return h.now })...) {
		if e.name() == "gossip_key_file" {
			found = append(found, Secret{e.name(), e.value.Value})
		}
		for _, v := range e.secretValues() {
			if isSecret(e.name()) && config.IsReference(v.text) {
				found = append(found, Secret{e.name(), config.PathOf(v.text)})
			}
		}
	}
	return slices.Compact(found)
}
