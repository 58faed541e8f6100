package secrets

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// A change of secrets or of a machine must reach the clients of Redis too: the nodes of each host, and the file
// application.env, from which the operator takes the variables for applications. A host that runs only nodes has no
// certificate authority and no copy of the new secrets. So one of the three machines prepares a Node for each host
// (ForNode), the command carries it over as JSON, and that host writes it into its files (SetNode).

// Node holds the secrets and certificates that the nodes of one host need.
type Node struct {
	Passwords        map[string]string // the new passwords by Redis user; empty outside of a change
	RedisCAs         string
	HTTPCAs          string
	Certificate      string
	Token, TokenLine string   // the new first token, and its line for the token file
	OldTokens        []string // hashes of the first tokens that it replaces
}

// ForNode returns what the nodes on the host with this address need now, including a new certificate if the
// installation has authorities. It runs on one of the three machines.
func (h Host) ForNode(address string) (n Node, err error) {
	if h.has(changeFile) {
		c, err := h.change()
		if err != nil {
			return n, err
		}
		delete(c.Passwords, "peer")
		n.Passwords, n.Token, n.TokenLine, n.OldTokens = c.Passwords, c.Token, c.TokenLine, c.OldTokens
		if hadIt := strings.Contains(h.read(stagesFile), c.ID+" node-begin\n"); hadIt && !strings.Contains(h.read(nodeTokens), access.HashOf(c.Token)) {
			n.TokenLine = "" // this machine had the new token and lacks it now, so it was revoked
		}
	}
	if h.has(forHTTP.signer) {
		n.RedisCAs, n.HTTPCAs = h.read(forRedis.trusted), h.read(forHTTP.trusted)
		n.Certificate, err = certs.Issue(h.read(forHTTP.signer), address)
	}
	return n, err
}

// SetNode writes the files of this host's nodes, and the variables for applications. A change calls it twice: in
// its first run, and with finishes set in the run with --finish. Between the two, nodes that move to TLS serve
// plain HTTP too. The option "moving" in their address lets them reach a Redis that has no TLS yet.
func (h Host) SetNode(n Node, kind string, finishes bool) (err error) {
	if n.Certificate != "" {
		err = errors.Join(h.write(nodeCertificate, n.Certificate), h.write(nodeAuthorities, n.HTTPCAs))
	}
	for _, config := range h.configs() {
		if err == nil && kind == TLS {
			err = h.edit(config, withOurCertificate(finishes))
		}
	}
	if err == nil && n.Token != "" {
		err = h.setFirstToken(n, finishes)
	}
	if err != nil {
		return err
	}
	if h.has(variablesFile) {
		if err := h.edit(variablesFile, h.withVariables(n)); err != nil {
			return err
		}
	}
	return h.editAddresses(func(a *address, isOfNodes bool) {
		a.password = cmp.Or(n.Passwords[a.user], a.password)
		if reader := n.Passwords["reader"]; reader != "" {
			a.options.Set("sentinel_password", reader)
		}
		if n.RedisCAs != "" {
			a.scheme = "rediss"
			a.options.Set("ca", certs.Inline(n.RedisCAs))
		}
		if a.options.Del("moving"); kind == TLS && isOfNodes && !finishes {
			a.options.Set("moving", "tls")
		}
	})
}

// configs returns kelpie.yaml, and the settings files of the host's other nodes that use this Redis and serve HTTP.
func (h Host) configs() []file {
	all := []file{nodeConfig}
	paths, _ := filepath.Glob(string(h) + "/etc/kelpie/*.yaml") // the pattern is valid
	for _, path := range paths {
		f := file{path: strings.TrimPrefix(path, string(h))}
		if text := h.read(f); f.path != nodeConfig.path && strings.Contains(setting(text, "redis"), "kelpie.redis") && setting(text, "http") != "" {
			all = append(all, f)
		}
	}
	return all
}

// setting returns the value of a setting from the text of a kelpie.yaml. It understands only a value that stands on
// the same line as its name.
func setting(text, name string) string {
	_, rest, _ := strings.Cut("\n"+string(plaintext.Decode([]byte(text))), "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	value, _, _ := strings.Cut(line, " #")
	return strings.Trim(value, "\"' \t\r")
}

// withOurCertificate returns an edit of a settings file that turns on HTTPS beside plain HTTP, or turns plain HTTP
// off if finishes is true. It leaves a file alone that names a certificate of the operator's own.
func withOurCertificate(finishes bool) func(string) string {
	return func(text string) string {
		if own := setting(text, "http_cert"); own != "" && own != nodeCertificate.path {
			return text
		}
		if finishes {
			return withLine("http_plain:", "")(text)
		}
		for _, line := range []string{"http_cert: " + nodeCertificate.path, "http_key: " + nodeCertificate.path, "http_plain: true"} {
			name, _, _ := strings.Cut(line, " ")
			text = withLine(name, line)(text)
		}
		return text
	}
}

// firstToken is the name of the token with all roles that the installation creates.
const firstToken = "first-token"

func (h Host) firstTokens() []access.Token {
	all, _ := access.ParseTokens([]byte(h.read(nodeTokens))) // the node skips invalid lines too
	return slices.DeleteFunc(all, func(t access.Token) bool { return t.Name != firstToken })
}

// setFirstToken adds the new first token beside the old one, or deletes the old one if finishes is true. If the
// operator has revoked the first token, it adds no new one.
func (h Host) setFirstToken(n Node, finishes bool) error {
	switch {
	case finishes:
		return h.edit(nodeTokens, byLine(func(line string) string {
			if slices.ContainsFunc(n.OldTokens, func(hash string) bool { return strings.Contains(strings.ToLower(line), hash) }) {
				return ""
			}
			return line
		}))
	case n.TokenLine == "" || len(h.firstTokens()) == 0:
		return nil
	}
	return h.edit(nodeTokens, withLine(n.TokenLine, n.TokenLine))
}

// withVariables returns an edit of application.env that puts in the new token and the authorities of n.
func (h Host) withVariables(n Node) func(string) string {
	return func(text string) string {
		if n.Token != "" {
			text = withLine("KELPIE_TOKEN=", "KELPIE_TOKEN="+n.Token)(text)
		}
		if n.HTTPCAs == "" || setting(h.read(nodeConfig), "http_cert") != nodeCertificate.path {
			return text
		}
		text = strings.ReplaceAll(withLine("KELPIE_CA=", "")(text), "http://", "https://")
		return strings.Replace(text, "KELPIE_REDIS=", "KELPIE_CA="+certs.Inline(n.HTTPCAs)+"\nKELPIE_REDIS=", 1)
	}
}

// SetMachines puts new addresses of the three machines into all files that name them: the nodes' address of Redis,
// the variables for applications, and the list of machines.
func (h Host) SetMachines(addresses []string) error {
	joined := func(before, after string) string { return before + strings.Join(addresses, after+","+before) + after }
	err := h.editAddresses(func(a *address, _ bool) { a.sentinels = joined("", ":26379") })
	if err == nil && h.has(variablesFile) {
		err = h.edit(variablesFile, byLine(func(line string) string {
			if scheme, _, ok := strings.Cut(line, "://"); ok && strings.HasPrefix(line, "KELPIE_API=") {
				return "KELPIE_API=" + joined(strings.TrimPrefix(scheme, "KELPIE_API=")+"://", ":9746")
			}
			return line
		}))
	}
	if err != nil {
		return err
	}
	return h.write(machinesFile, strings.Join(addresses, "\n")+"\n")
}

// address is the parsed form of an address such as redis+sentinel://USER:PASSWORD@SENTINELS/MASTER?OPTIONS.
type address struct {
	scheme, user, password, sentinels, master string
	options                                   url.Values
}

var addressParts = regexp.MustCompile(`(rediss?)\+sentinel://([^:@\s]+):([^@\s]+)@([^/\s]+)/([^?\s"]+)\??([^\s"]*)`)

// editAddresses applies change to the two addresses of Redis on a host: the address that the nodes use, and the
// address in the variables for applications. Options that the operator has added are kept.
func (h Host) editAddresses(change func(a *address, isOfNodes bool)) error {
	for _, f := range []file{nodeAddress, variablesFile} {
		if f == variablesFile && !h.has(f) {
			continue
		}
		text := h.read(f)
		m := addressParts.FindStringSubmatch(text)
		if m == nil {
			return fmt.Errorf("%s has no address such as redis+sentinel://USER:PASSWORD@SENTINELS/MASTER", f.path)
		}
		options, err := url.ParseQuery(m[6])
		if err != nil {
			return fmt.Errorf("%s: what follows the ? is not understood", f.path)
		}
		a := address{m[1], m[2], m[3], m[4], m[5], options}
		change(&a, f == nodeAddress)
		changed := fmt.Sprintf("%s+sentinel://%s:%s@%s/%s?%s", a.scheme, a.user, a.password, a.sentinels, a.master, a.options.Encode())
		if err := h.write(f, strings.Replace(text, m[0], changed, 1)); err != nil {
			return err
		}
	}
	return nil
}
