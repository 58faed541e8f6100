package browser

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const filteredJobs = "/jobs?state=dead&queue=mail&kind=send"

// endSession deletes the cookie of oauth2-proxy, as the browser does after cookie_expire.
func (c *company) endSession() {
	must(chromedp.Call(c.ctx, network.DeleteCookies, network.DeleteCookiesParams{Name: "_oauth2_proxy", URL: c.url}))
}

// openAsAnn opens a page with a session that has just begun, and no cookies of earlier logins.
func (c *company) openAsAnn(address string) {
	act(c.browser, chromedp.Navigate("about:blank"))
	must(chromedp.Call(c.ctx, network.ClearBrowserCookies, cdp.Empty{}))
	c.open("/docs")
	c.enterName("ann")
	c.at("/docs")
	c.open(address)
}

// annIsAt waits until the browser shows exactly this address to Ann.
func (b browser) annIsAt(address string) {
	b.t.Helper()
	b.until(`location.href == %s`, b.url+address)
	b.see("ann@example.com via operate")
}

// listen passes the events of the tab to f until the subtest ends.
func (b browser) listen(f func(event any)) {
	ctx, cancel := context.WithCancel(b.ctx)
	b.t.Cleanup(cancel)
	check(b.t, chromedp.Listen(ctx, f))
}

// openLogins counts the logins that have begun and not ended. oauth2-proxy sets a cookie for each.
func (c *company) openLogins() (n int) {
	for _, cookie := range must(chromedp.Call(c.ctx, network.GetCookies, network.GetCookiesParams{URLs: []string{c.url}})).Cookies {
		if strings.HasSuffix(cookie.Name, "_csrf") {
			n++
		}
	}
	return n
}

// setHidden makes the page believe that its tab is in the background, or in front again.
func (b browser) setHidden(hidden string) {
	eval[bool](b, `Object.defineProperty(document, "hidden", {value: `+hidden+`, configurable: true}), document.dispatchEvent(new Event("visibilitychange"))`)
}

// askForGroups logs in at both kinds of provider that the manual describes.
func askForGroups(c *company) {
	c.signIn("ann", "/")
	c.annIsAt("/")

	c.startLogin("--scope", "openid email groups")
	defer c.startLogin()
	act(c.browser, chromedp.Navigate("about:blank"))
	c.endSession()
	c.open("/")
	c.see("invalid_scope")

	c.provider.hasGroupsScope.Store(true)
	defer c.provider.hasGroupsScope.Store(false)
	c.signIn("ann", "/")
	c.annIsAt("/")
}

func returnToAddress(c *company) {
	for name, address := range map[string]string{
		"filters": filteredJobs,
		"escapes": "/jobs?payload=a%26b%2Bc+100%25+M%C3%BCller&state=dead",
		"job-id":  "/queues/uploads/jobs/" + url.PathEscape(hostileID),
		"by-hand": "/jobs?state=dead&payload={host}:https://shop.example.com/../a",
	} {
		c.run(name, func(c *company) {
			act(c.browser, chromedp.Navigate("about:blank"))
			c.endSession()
			c.open(address)
			c.enterName("ann")
			c.annIsAt(address)
		})
	}
	c.run("open-page", func(c *company) {
		c.openAsAnn(filteredJobs)
		c.endSession()
		c.enterName("ann")
		c.annIsAt(filteredJobs)
	})
}

// waitForSlowProvider ends the session in each situation from which a page goes to the login.
func waitForSlowProvider(c *company) {
	// logInOnce returns how many requests the script sent after the page had begun to leave.
	logInOnce := func(c *company, from, to string, leave func()) (lateRequests int64) {
		c.openAsAnn(from)
		c.provider.isSlow.Store(true)
		defer c.provider.isSlow.Store(false)
		var isLeaving atomic.Bool
		var late atomic.Int64
		c.listen(func(event any) {
			e, ok := event.(*network.EventRequestWillBeSent)
			switch {
			case !ok || e.RedirectResponse != nil: // Chromium also reports redirects that it does not follow
			case e.Type == network.ResourceTypeDocument:
				isLeaving.Store(true)
			case isLeaving.Load() && e.Initiator.Type == "script":
				late.Add(1)
			}
		})
		leave()
		c.see("Company login")
		lateRequests = late.Load()
		if n := c.openLogins(); n != 1 {
			c.t.Errorf("the page began %d logins", n)
		}
		c.enterName("ann")
		c.annIsAt(to)
		return lateRequests
	}
	c.run("visible", func(c *company) {
		if n := logInOnce(c, filteredJobs, filteredJobs, c.endSession); n != 0 {
			c.t.Errorf("the page sent %d requests during its login", n)
		}
	})
	c.run("back-in-front", func(c *company) {
		if n := logInOnce(c, filteredJobs, filteredJobs, func() {
			c.setHidden("true")
			c.endSession()
			c.setHidden("false")
		}); n != 0 {
			c.t.Errorf("the page sent %d requests during its login", n)
		}
	})
	// The user's click begins this login, and an update of the old page must not replace it.
	c.run("link", func(c *company) {
		logInOnce(c, filteredJobs, "/nodes", func() {
			eval[bool](c.browser, `dispatchEvent(new PointerEvent("pointerdown"))`) // holds back updates until the click
			c.endSession()
			eval[bool](c.browser, `dispatchEvent(new PointerEvent("pointerup")), document.querySelector(".top nav a[href='/nodes']").click(), true`)
		})
	})
	c.run("action", func(c *company) {
		logInOnce(c, "/dead?queue=webhooks", "/dead?queue=webhooks", func() {
			c.click("button", "Retry 31")
			c.until(`document.querySelector("dialog[open] #ask")`)
			c.endSession()
			c.click("#ask button", "Retry")
		})
	})
}

// logInTogether lets several windows begin their logins before the first window finishes its login.
func logInTogether(c *company) {
	addresses := []string{filteredJobs, "/jobs?queue=webhooks&state=dead", "/nodes"}
	c.openAsAnn(addresses[0])
	windows := []browser{c.browser}
	for _, address := range addresses[1:] {
		window := c.browser
		ctx, closeWindow := chromedp.NewContext(c.ctx)
		defer closeWindow()
		window.ctx = ctx
		must(chromedp.Run(ctx, chromedp.Navigate(c.url+address)))
		windows = append(windows, window)
	}
	c.endSession()
	for _, window := range windows {
		window.see("Company login")
	}
	for i, window := range windows {
		window.enterName("ann")
		window.annIsAt(addresses[i])
	}
}

// keepDialogOpen shows that a page which cannot leave yet begins no logins in the background.
// Each such login would add a cookie, until oauth2-proxy drops the cookie of another window's login.
func keepDialogOpen(c *company) {
	c.openAsAnn("/dead")
	c.click("button", "Retry 31")
	c.until(`document.querySelector("dialog[open] #ask")`)
	var streams atomic.Int64
	c.listen(func(event any) {
		if e, ok := event.(*network.EventRequestWillBeSent); ok && e.Request.URL == c.url+"/events" {
			streams.Add(1)
		}
	})
	c.setHidden("true")
	c.endSession()
	c.setHidden("false")
	eval[bool](c.browser, `Object.assign(new Image(), {src: "/favicon.ico"}).decode().then(() => true, () => false)`)
	testkit.Eventually(c.t, "the page has tried its stream twice", func() bool { return streams.Load() >= 2 })
	if n := c.openLogins(); n != 0 {
		c.t.Errorf("the page began %d logins behind its dialog", n)
	}
	c.click("dialog a", "Not now")
	c.enterName("ann")
	c.annIsAt("/dead")
}

// keepHost shows that nodes with TLS learn the address in the browser, through both files for Caddy.
func keepHost(c *company) {
	c.run("sign-on", func(c *company) {
		client := *c.client
		client.Jar = must(cookiejar.New(nil))
		form := must(client.Get(c.url + "/docs"))
		check(c.t, form.Body.Close())
		check(c.t, must(client.PostForm(form.Request.URL.String(), url.Values{"user": {"ann"}})).Body.Close())
		c.checkHost(&client, c.url)
	})
	c.run("plain", func(c *company) {
		front, site := "https://"+freeAddress(), string(must(os.ReadFile("../../deploy/proxy/Caddyfile")))
		site = strings.Replace(site, "transport http {", "header_up Authorization \"Bearer klp_OPS\"\ntransport http {\ntls_trusted_ca_certs /etc/caddy/kelpie-ca.pem", 1)
		c.startCaddy(front, site)
		testkit.Eventually(c.t, "Caddy answers", func() bool {
			res, err := c.client.Get(front + "/v1/ready")
			return err == nil && res.Body.Close() == nil
		})
		c.checkHost(c.client, front)
	})
}

func (c *company) checkHost(client *http.Client, front string) {
	docs := must(client.Get(front + "/docs"))
	defer docs.Body.Close()
	if !strings.Contains(string(must(io.ReadAll(docs.Body))), front+"/v1/") {
		c.t.Errorf("the commands of /docs do not name %s", front)
	}
	// An older browser sends Origin but no Sec-Fetch-Site, so the node compares Origin with Host.
	request := must(http.NewRequest(http.MethodPost, front+"/queues/mail/pause", nil))
	request.Header.Set("Origin", front)
	question := must(client.Do(request))
	defer question.Body.Close()
	if question.StatusCode != http.StatusOK {
		c.t.Errorf("a form with the right Origin got %d", question.StatusCode)
	}
}
