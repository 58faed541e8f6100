package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

func TestLogins(t *testing.T) {
	b := start(t, atRoot, false)
	b.run("other-server", visitAnotherLocalServer)
	b.run("two-clusters", useTwoClusters)
	b.run("copied-cookie", useCookieAfterLogout)
	for name, prepare := range map[string]func(browser){
		"selected-text": func(b browser) {
			b.openWith("/dead", ".group")
			eval[bool](b, `getSelection().selectAllChildren(document.querySelector(".group h3")), true`)
			b.see("Updates are paused.")
		},
		"find": func(b browser) {
			b.open("/find?q=port")
			b.see("report.build")
		},
		"dialog": func(b browser) {
			b.begin("/queues/mail", "/pause")
			b.see("Pause mail?")
		},
	} {
		b.run("revoked/"+name, func(b browser) {
			b.login("ada")
			prepare(b)
			defer b.revoke("ada")()
			b.see("Paste your token")
		})
	}
	b.run("revoked/typed-input", func(b browser) {
		b.login("ada")
		b.open("/jobs/new?queue=mail&kind=mail.send")
		b.fill("textarea", "")
		b.press("42")
		defer b.revoke("ada")()
		b.click("button", "Enqueue")
		b.see("Your login has ended")
		b.until(`document.querySelector("textarea").value == "42"`)
	})
}

// revoke takes a token out of the file, until the test calls restore.
func (b browser) revoke(name string) (restore func()) {
	write := func(text string) {
		check(b.t, os.WriteFile(b.tokenFile+".new", []byte(text), 0o600))
		check(b.t, os.Rename(b.tokenFile+".new", b.tokenFile))
	}
	before := string(must(os.ReadFile(b.tokenFile)))
	write(strings.Replace(before, name+" ", "# "+name+" ", 1))
	return func() { write(before) }
}

func (b browser) sessionCookie() *network.Cookie {
	for _, c := range must(chromedp.Call(b.ctx, network.GetCookies, network.GetCookiesParams{URLs: []string{b.url + b.base + "/"}})).Cookies {
		if c.Name == "kelpie-session-"+b.url[strings.LastIndex(b.url, ":")+1:] {
			return c
		}
	}
	b.t.Fatal("the browser has no session")
	return nil
}

// visitAnotherLocalServer opens the user's own application, which prints the cookies that it gets.
func visitAnotherLocalServer(b browser) {
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<!doctype html><link rel="icon" href="data:,">cookies: [%s]`, r.Header.Get("Cookie"))
	}))
	defer application.Close()
	must(chromedp.Call(b.ctx, network.SetCookie, network.SetCookieParams{Name: "kelpie-token", Value: b.tokens["ada"], URL: b.url + "/", Path: "/"}))
	act(b, chromedp.Navigate(b.url+"/dead?queue=mail")) // the documented address
	b.until(`location.href == %s`, b.url+"/kelpie/dead?queue=mail")
	b.see("Token ada")
	b.click("footer a", "HTTP API")
	b.see("Quick start")

	act(b, chromedp.Navigate(application.URL+"/debug"))
	b.see("cookies: []")
	act(b, chromedp.Navigate(application.URL+"/kelpie/debug")) // a path stops only accidents
	b.see("kelpie-session")
	b.until(`!document.body.textContent.includes("klp_")`)
}

func useTwoClusters(b browser) {
	other := b
	other.shop = newShop(b.t, atRoot, redistest.Dedicated(b.t).URL())
	other.url = other.startNode(b.t, "staging", other.tokenFile, "mail")
	other.login("guest")
	b.open("/nodes")
	b.see("Token ada", "vm1")
	other.open("/nodes")
	other.see("Token guest", "staging")
	other.click("button", "Log out")
	other.at("/login")
	b.open("/")
	b.see("Token ada")
}

func useCookieAfterLogout(b browser) {
	b.open("/")
	copied := b.sessionCookie()
	b.click("button", "Log out")
	b.at("/login")
	for _, name := range []string{"vm1", "vm2"} {
		address := b.node(b.t, name).HTTP
		must(chromedp.Call(b.ctx, network.SetCookie, network.SetCookieParams{
			Name: "kelpie-session-" + address[strings.LastIndex(address, ":")+1:], Value: copied.Value, URL: "http://" + address, Path: b.base,
		}))
		act(b, chromedp.Navigate("http://"+address+b.base+"/nodes"))
		b.see("Paste your token")
	}
}
