package secrets

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	ownAddress = "10.0.0.1"
	sentinels  = "@10.0.0.1:26379,10.0.0.2:26379,10.0.0.3:26379/kelpie-confirmed?sentinel_username=reader&sentinel_password=old-reader"
	oldToken   = "klp_old"
)

// newHost has the files of a plain machine, with some edits of its operator.
func newHost(t *testing.T) Host {
	h := Host(t.TempDir())
	for f, text := range map[file]string{
		redisUsers:    "user default off ~* &* +@all\nuser admin on >old-admin ~* +@all\r\nuser kelpie on >old-node >second ~kelpie:* +get\nuser enqueue on #0123 +get\nuser mine on >my-own +ping",
		sentinelUsers: "user admin on >old-admin +@all\nuser reader on >old-reader +ping\n",
		machinesFile:  "10.0.0.1\n10.0.0.2\n10.0.0.3\n",
		variablesFile: "KELPIE_API=http://10.0.0.1:9746,http://10.0.0.2:9746\nKELPIE_TOKEN=" + oldToken + "\nKELPIE_REDIS=\"redis+sentinel://enqueue:old-app" + sentinels + "\"\n",
		nodeAddress:   "redis+sentinel://kelpie:old-node" + sentinels + "&pool_size=7\n",
		nodeConfig:    "# http_cert: example.pem\r\nhttp: 10.0.0.1:9746\r\nredis: cred:kelpie.redis",
		nodeTokens:    "first-token read a sha256:" + access.HashOf(oldToken) + "\nweb read * sha256:" + access.HashOf("web"),
	} {
		testkit.Check(t, os.MkdirAll(filepath.Dir(h.path(f)), 0o700))
		testkit.Check(t, os.WriteFile(h.path(f), []byte(text), 0o640))
	}
	return h
}

// twice runs each step as if it had been interrupted before.
func twice(t *testing.T, steps ...func() error) {
	t.Helper()
	for _, step := range steps {
		testkit.Check(t, step())
		testkit.Check(t, step())
	}
}

func (h Host) accept() error { return h.Accept(ownAddress) }
func (h Host) sign() error   { return h.Sign(ownAddress) }

func (h Host) node(kind string, finishes bool) func() error {
	return func() error { return h.SetNode(testkit.Must(h.ForNode(ownAddress)), kind, finishes) }
}

func (h Host) matches(t *testing.T, f file, pattern string) {
	t.Helper()
	if text := h.read(f); !regexp.MustCompile(`\A` + pattern + `\z`).MatchString(text) {
		t.Errorf("%s has\n%s\nwant\n%s", f.path, text, pattern)
	}
}

func verifies(certificate, authorities, address string) bool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(authorities))
	pair := testkit.Must(tls.X509KeyPair([]byte(certificate), []byte(certificate)))
	_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: address})
	return err == nil
}

func TestAMoveToTLS(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	testkit.Check(t, h.Begin(TLS, "tls-a"))
	h.matches(t, changeFile, `\{"id":"tls-a",.*\}\n`)
	twice(t, h.accept, h.node(TLS, false))
	h.matches(t, redisUsers, `(?s:.*)user mine on >my-own \+ping\nuser peer on >`+strings.TrimSpace(h.read(peerPassword))+` .*\+psync .*\n`)
	h.matches(t, nodeConfig, `(?s:.*)cred:kelpie.redis\nhttp_cert: /etc/kelpie/node.pem\nhttp_key: /etc/kelpie/node.pem\nhttp_plain: true\n`)
	h.matches(t, nodeAddress, `rediss\+sentinel://kelpie:old-node@.*\?ca=MII[\w-]+&moving=tls&pool_size=7&sentinel_password=old-reader&.*\n`)
	h.matches(t, variablesFile, `KELPIE_API=https://10.0.0.1:9746,https://.*\nKELPIE_TOKEN=klp_old\nKELPIE_CA=MII.*\nKELPIE_REDIS="rediss\+.*\?ca=MII[\w-]+&sentinel_password=.*"\n`)
	twice(t, h.node(TLS, true))
	if text := h.read(nodeConfig) + h.read(nodeAddress); strings.Contains(text, "http_plain") || strings.Contains(text, "moving") {
		t.Errorf("it still allows plain traffic:\n%s", text)
	}
	testkit.Check(t, testkit.Must(queue.Connect(strings.TrimSpace(h.read(nodeAddress)))).Close())
	ofRedis, ofHTTP := h.read(forRedis.trusted), h.read(nodeAuthorities)
	if !verifies(h.read(redisCertificate), ofRedis, ownAddress) || !verifies(h.read(nodeCertificate), ofHTTP, ownAddress) || verifies(h.read(nodeCertificate), ofRedis, ownAddress) {
		t.Error("each certificate must count for its own authority, and only for that")
	}
	if info := testkit.Must(os.Stat(h.path(nodeConfig))); info.Mode() != 0o640 || strings.Contains(ofRedis+ofHTTP, "PRIVATE KEY") {
		t.Errorf("a public file has a key, or the mode has become %v", info.Mode())
	}
}

func TestARotation(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	testkit.Check(t, h.Install(ownAddress))
	oldRedis, oldNode := h.read(redisCertificate), h.read(nodeCertificate)
	testkit.Check(t, h.Begin(Rotate, "rotate-a"))
	c := testkit.Must(h.change())
	twice(t, h.accept, h.node(Rotate, false))
	h.matches(t, sentinelUsers, `user admin on >old-admin \+@all\nuser reader on >old-reader \+ping >`+c.Passwords["reader"]+`\nuser peer .*\n`)
	h.matches(t, nodeTokens, `first-token .*\nweb .*\nfirst-token read a sha256:`+access.HashOf(c.Token)+`\n`)
	both := h.read(nodeAuthorities)
	if !verifies(oldNode, both, ownAddress) || !verifies(oldRedis, h.read(forRedis.trusted), ownAddress) {
		t.Error("the old certificates must still count")
	}
	twice(t, h.sign, h.Drop, h.node(Rotate, true))
	h.matches(t, redisUsers, `user default off ~\* &\* \+@all\nuser admin on >old-admin ~\* \+@all\r\nuser kelpie on ~kelpie:\* \+get >`+c.Passwords["kelpie"]+
		`\nuser enqueue on \+get >`+c.Passwords["enqueue"]+`\nuser mine on >my-own \+ping\nuser peer .*\n`)
	h.matches(t, nodeTokens, `web .*\nfirst-token read a sha256:`+access.HashOf(c.Token)+`\n`)
	if text := h.read(variablesFile) + h.read(nodeAddress); regexp.MustCompile(`old-(app|node|reader)|klp_old`).MatchString(text) {
		t.Errorf("an old secret is left:\n%s", text)
	}
	if verifies(oldNode, h.read(nodeAuthorities), ownAddress) || verifies(oldRedis, h.read(forRedis.trusted), ownAddress) || !verifies(h.read(nodeCertificate), both, ownAddress) {
		t.Error("only the new certificates must count, also with the variables of the first run")
	}
}

func TestARotationBringsNoRevokedTokenBack(t *testing.T) {
	t.Parallel()
	for revokedBefore := range 3 {
		h := newHost(t)
		for i, step := range []func() error{func() error { return h.Begin(Rotate, "a") }, h.node(Rotate, false), h.node(Rotate, true)} {
			if i == revokedBefore {
				testkit.Check(t, h.edit(nodeTokens, withLine(firstToken, "")))
			}
			testkit.Check(t, step())
		}
		h.matches(t, nodeTokens, `web .*\n?`)
	}
}

func TestARotationRespectsWhatTheOperatorDoesMeanwhile(t *testing.T) {
	t.Parallel()
	h, late := newHost(t), newHost(t)
	testkit.Check(t, h.Begin(Rotate, "a"))
	testkit.Check(t, h.node(Rotate, false)())
	testkit.Check(t, h.write(stagesFile, "a node-begin\n"))
	own := "first-token work * sha256:" + access.HashOf("own")
	testkit.Check(t, h.edit(nodeTokens, withLine(testkit.Must(h.change()).TokenLine, own)))
	testkit.Check(t, late.SetNode(testkit.Must(h.ForNode("10.0.0.4")), Rotate, false))
	late.matches(t, nodeTokens, `first-token .*\nweb .*`)
	testkit.Check(t, h.node(Rotate, true)())
	h.matches(t, nodeTokens, `web .*\nfirst-token work .*\n`)
}

func TestTheCertificateOfAnOperatorStays(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	const own = "\ufeffhttp_cert: \"/etc/kelpie/ours.pem\" # renewed by certbot\nhttp_plain: true\n"
	testkit.Check(t, h.write(nodeConfig, own))
	testkit.Check(t, h.Install(ownAddress))
	if h.read(nodeConfig) != own || strings.Contains(h.read(variablesFile), "KELPIE_CA") {
		t.Errorf("%s\n%s", h.read(nodeConfig), h.read(variablesFile))
	}
}

func TestAnotherAddress(t *testing.T) {
	t.Parallel()
	h, copied := newHost(t), newHost(t)
	testkit.Check(t, h.Install(ownAddress))
	twice(t, func() error { return h.SetMachines([]string{"10.0.0.1", "10.0.0.3", "10.0.0.9"}) })
	h.matches(t, variablesFile, `KELPIE_API=https://10.0.0.1:9746,https://10.0.0.3:9746,https://10.0.0.9:9746\n(?s:.*)@10.0.0.1:26379,10.0.0.3:26379,10.0.0.9:26379/.*\n`)
	h.matches(t, nodeAddress, `.*@10.0.0.1:26379,10.0.0.3:26379,10.0.0.9:26379/kelpie-confirmed\?ca=.*\n`)
	testkit.Check(t, copied.write(nodeCertificate, h.read(nodeCertificate)))
	testkit.Check(t, h.Reissue("10.0.0.9", copied))
	if !verifies(copied.read(nodeCertificate), h.read(nodeAuthorities), "10.0.0.9") || copied.has(redisCertificate) {
		t.Error("a further node must get its own certificate, and none of Redis")
	}
}
