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

// Node is what the nodes of a host need. One of the three machines makes it, since a further node has no authority.
type Node struct {
	Passwords        map[string]string // by user; only new ones
	RedisCAs         string
	HTTPCAs          string
	Certificate      string
	Token, TokenLine string
	OldTokens        []string
}

// ForNode returns what the nodes on an address need now.
func (h Host) ForNode(address string) (n Node, err error) {
	if h.has(changeFile) {
		c, err := h.change()
		if err != nil {
			return n, err
		}
		delete(c.Passwords, "peer")
		n.Passwords, n.Token, n.TokenLine, n.OldTokens = c.Passwords, c.Token, c.TokenLine, c.OldTokens
		if hadIt := strings.Contains(h.read(stagesFile), c.ID+" node-begin\n"); hadIt && !strings.Contains(h.read(nodeTokens), access.HashOf(c.Token)) {
			n.TokenLine = "" // it was revoked
		}
	}
	if h.has(forHTTP.signer) {
		n.RedisCAs, n.HTTPCAs = h.read(forRedis.trusted), h.read(forHTTP.trusted)
		n.Certificate, err = certs.Issue(h.read(forHTTP.signer), address)
	}
	return n, err
}

// SetNode writes the files of the nodes, and the variables for applications, for the first or the last
// step of a change. In between, nodes that move to TLS also speak plain HTTP, and reach a plain Redis.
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

// configs returns kelpie.yaml, and the files of further nodes with this Redis and with HTTP.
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

// setting returns a simple value of a node's configuration.
func setting(text, name string) string {
	_, rest, _ := strings.Cut("\n"+string(plaintext.Decode([]byte(text))), "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	value, _, _ := strings.Cut(line, " #")
	return strings.Trim(value, "\"' \t\r")
}

// withOurCertificate leaves a node alone that has a certificate of the operator.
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

const firstToken = "first-token"

func (h Host) firstTokens() []access.Token {
	all, _ := access.ParseTokens([]byte(h.read(nodeTokens))) // the node skips wrong lines too
	return slices.DeleteFunc(all, func(t access.Token) bool { return t.Name != firstToken })
}

// setFirstToken adds the new token beside the old one, or deletes the old one. It brings back none that was revoked.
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

// SetMachines writes the addresses of the three machines.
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

// address is one of Redis on three machines.
type address struct {
	scheme, user, password, sentinels, master string
	options                                   url.Values
}

var addressParts = regexp.MustCompile(`(rediss?)\+sentinel://([^:@\s]+):([^@\s]+)@([^/\s]+)/([^?\s"]+)\??([^\s"]*)`)

// editAddresses changes the address of the nodes, and that for applications. It keeps options of the operator.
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
