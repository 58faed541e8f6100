package browser

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testnode"
	"github.com/kelpiehq/kelpie/node"
)

// company is the shop behind Caddy and oauth2-proxy, with the files of docs/production/sign-on.md.
type company struct {
	browser
	group        *process.Group
	client       *http.Client // trusts the one certificate of Caddy and the nodes
	provider     *provider
	caddy        string // the program
	tokenFile    string
	nodes        []string
	stops        []func() error
	login        *process.Child
	replacements *strings.Replacer
}

func freeAddress() string {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	return l.Addr().String()
}

func (c *company) write(name string, text []byte) (path string) {
	path = filepath.Join(c.group.Dir(), name)
	check(c.t, os.WriteFile(path, text, 0o600))
	return path
}

func openCompany(t *testing.T, caddy string, groups map[string][]string) *company {
	for _, program := range []string{caddy, "oauth2-proxy"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs Caddy and oauth2-proxy, which .ci/run browser installs: %v", err)
		}
	}
	c := &company{browser: start(t, atRoot, false), group: must(process.Open(process.Options{Name: "kelpie-sign-on"}))}
	c.caddy, c.provider = caddy, startProvider(t, groups)
	t.Cleanup(func() { check(t, c.group.Close()) })
	withCertificate := httptest.NewTLSServer(nil)
	withCertificate.Close()
	c.client = withCertificate.Client()
	t.Cleanup(c.client.CloseIdleConnections)
	key := must(x509.MarshalPKCS8PrivateKey(withCertificate.TLS.Certificates[0].PrivateKey))
	c.write("key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	certFile := c.write("cert.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: withCertificate.Certificate().Raw}))
	var tokens map[string]string
	c.tokenFile, tokens = testnode.Tokens(t, access.Operate)
	for i := range 3 {
		c.nodes, c.stops = append(c.nodes, "127.0.0.1:0"), append(c.stops, nil)
		c.startGateway(i, "a")
	}
	front := freeAddress()
	c.url, c.base = "https://"+front, "" // behind a proxy the pages stay at the root
	c.replacements = strings.NewReplacer(
		"kelpie.example.com", front, "https://login.example.com", c.provider.url, "127.0.0.1:4180", freeAddress(), "COOKIE_SECRET", strings.Repeat("ab", 16),
		"klp_OPS", tokens["operate"], "klp_VIEW", tokens["read"], "/etc/caddy/kelpie-ca.pem", certFile,
		"10.0.0.1:9746 10.0.0.2:9746 10.0.0.3:9746", strings.Join(c.nodes, " "),
	)
	c.startCaddy(c.url, string(must(os.ReadFile("../../deploy/proxy/sign-on.Caddyfile"))))
	c.startLogin()
	return c
}

// startCaddy serves the text of a file in deploy/proxy at this URL.
func (c *company) startCaddy(url, site string) {
	site = strings.Replace(site, "kelpie.example.com {", fmt.Sprintf("%s {\nbind 127.0.0.1\ntls %[2]s/cert.pem %[2]s/key.pem", url, c.group.Dir()), 1)
	name := "caddy-" + url[strings.LastIndex(url, ":")+1:]
	config := c.write(name, []byte("{\nadmin off\nauto_https off\nocsp_stapling off\n}\n"+c.replacements.Replace(site)))
	must(c.group.Start(process.Command{
		Name: name, Program: c.caddy, Args: []string{"run", "--adapter", "caddyfile", "--config", config},
		Env: []string{"XDG_CONFIG_HOME=" + c.group.Dir(), "XDG_DATA_HOME=" + c.group.Dir()},
	}))
}

func (c *company) startGateway(i int, name string) {
	address, stop := testnode.Start(c.t, c.jobs, node.Config{Redis: c.redis, Prefix: prefix, Name: fmt.Sprint(name, i), HTTPTokens: c.tokenFile}, func(cfg *node.Config) {
		cfg.HTTP, cfg.HTTPCert, cfg.HTTPKey = c.nodes[i], filepath.Join(c.group.Dir(), "cert.pem"), filepath.Join(c.group.Dir(), "key.pem")
	})
	c.nodes[i], c.stops[i] = address[strings.LastIndex(address, "/")+1:], stop
}

func (c *company) startLogin(flags ...string) {
	if c.login != nil {
		c.login.Kill()
	}
	_, settings, _ := strings.Cut(string(must(os.ReadFile("../../docs/production/sign-on.md"))), "```text")
	settings, _, _ = strings.Cut(settings, "```")
	config := c.write("oauth2-proxy.cfg", []byte(c.replacements.Replace(settings)))
	c.login = must(c.group.Start(process.Command{Name: "oauth2-proxy", Program: "oauth2-proxy", Args: append(flags, "--config", config)}))
	testkit.Eventually(c.t, "both proxies answer", func() bool {
		res, err := c.client.Get(c.url + "/oauth2/auth")
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusUnauthorized
	})
}

func (c *company) signIn(name, path string) {
	act(c.browser, chromedp.Navigate("about:blank")) // an open page would follow to the login by itself
	act(c.browser, chromedp.Navigate(c.url+"/oauth2/sign_out?rd="+path))
	c.enterName(name)
}

// enterName waits for the form of the provider, and sends it.
func (b browser) enterName(name string) {
	b.t.Helper()
	b.fill("[name=user]", name)
	b.press("\r")
}

// run is a subtest with the same browser and the same servers. Unlike browser.run it accepts errors
// in the console, because the browser reports each refusal of the proxy there.
func (c *company) run(name string, f func(*company)) {
	outer := c.t
	defer func() { c.t = outer }()
	outer.Run(name, func(t *testing.T) {
		c.t = t
		f(c)
	})
}

// pauseMail returns the status of a call of the API, with further headers in JavaScript.
func (c *company) pauseMail(headers string) int {
	return eval[int](c.browser, `fetch("/v1/queues/mail", {method: "PATCH", body: '{"paused":true}', headers: {"Content-Type": "application/json", `+headers+`}}).then(a => a.status)`)
}

func TestSingleSignOn(t *testing.T) {
	groups := map[string][]string{"ann": {"ops"}, "bob": {"developers", "ops"}, "eve": {"devops-guests", "developers"}, "guest": {"devops-guests"}}
	for range 600 {
		groups["bob"] = append(groups["bob"], rand.Text())
	}
	for _, caddy := range []struct{ name, program string }{{"debian", "caddy"}, {"current", os.Getenv("KELPIE_TEST_CURRENT_CADDY")}} {
		t.Run(caddy.name, func(t *testing.T) {
			c := openCompany(t, caddy.program, groups)
			c.run("scope", askForGroups)
			c.run("address", returnToAddress)
			c.run("slow-provider", waitForSlowProvider)
			c.run("windows", logInTogether)
			c.run("dialog", keepDialogOpen)
			c.run("host", keepHost)
			c.run("rights", useRightsOfGroups)
		})
	}
}

func useRightsOfGroups(c *company) {
	t := c.t
	c.signIn("guest", "/")
	c.see("You are in no group")
	c.signIn("eve", "/queues")
	c.at("/queues")
	c.see("User eve@example.com via read")
	if status := c.pauseMail(`"X-Auth-Request-Groups": "ops", "Kelpie-User": "ann@example.com"`); status != http.StatusForbidden {
		t.Errorf("a viewer with forged headers got %d", status)
	}

	c.signIn("ann", "/")
	c.see("User ann@example.com via operate")
	if status := c.pauseMail(`"Kelpie-User": "bob@example.com"`); status != http.StatusOK {
		t.Errorf("an operator got %d", status)
	}
	c.signIn("bob", "/dead")
	c.click("button", "Retry 31")
	c.click("#ask button", "Retry")
	testkit.Eventually(t, "the log has both people", func() bool {
		var got []string
		for _, e := range must(c.store.AuditLog(t.Context(), 2)) {
			got = append(got, fmt.Sprint(e.Who, " ", e.What, " ", e.Count))
		}
		return slices.Equal(got, []string{"bob@example.com via operate retry 31", "ann@example.com via operate pause 0"})
	})

	c.open("/audit")
	for i, stop := range c.stops {
		check(t, stop())
		c.startGateway(i, "b")
	}
	if status := c.pauseMail(""); status != http.StatusOK {
		t.Errorf("after a rolling restart an operator got %d", status)
	}
	c.see("bob@example.com via operatepaused queue mail")

	c.startLogin("--cookie-expire", "1s")
	c.see("Company login")
}
