package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

const patience = 30 * time.Second

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "node" {
		runChild(os.Args[2], os.Args[3])
	}
	// A probe of a stopped node can last longer than the check for leaks waits.
	redistest.Main(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

var check = testkit.Check

// browser is a tab of Chromium that shows the dashboard of a shop.
type browser struct {
	*shop
	t       *testing.T
	ctx     context.Context
	console *sync.Map // its keys are the errors and warnings that no test has reported yet
}

// start opens a shop and a browser, and logs in with all rights.
func start(t *testing.T, p place, withCrash bool) browser {
	return startWith(t, func() *shop { return openShop(t, p, withCrash) })
}

func startWith(t *testing.T, open func() *shop) browser {
	path, err := exec.LookPath("chromium")
	if testing.Short() || err != nil {
		t.Skip("needs chromium on the PATH, and a run without -short")
	}
	b := browser{shop: open(), t: t, console: &sync.Map{}}
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.StartTimeout(2*patience),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), chromedp.Flag("disable-quic", true), chromedp.IgnoreCertErrors,
		chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		// One renderer for all pages saves CPU.
		chromedp.Flag("disable-features", "Translate,BackForwardCache,RenderDocument,ProactivelySwapBrowsingInstance,SpareRendererForSitePerProcess,"+
			"WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,WebUIReloadButton,PreloadTopChromeWebUI"),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	t.Cleanup(stop)
	b.ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(stop)
	check(t, chromedp.Listen(b.ctx, b.noteErrors))
	b.resize(1280, 900)
	b.login("ada")
	return b
}

func (b browser) noteErrors(event any) {
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		b.console.Store(string(must(json.Marshal(e.ExceptionDetails))), nil)
	case *log.EventEntryAdded: // includes violations of the content security policy
		if e.Entry.Level == "error" || e.Entry.Level == "warning" {
			b.console.Store(e.Entry.URL+": "+e.Entry.Text, nil)
		}
	}
}

// expectError drops errors that the test has provoked, and reports whether there was one.
func (b browser) expectError(part string) (found bool) {
	for text := range b.console.Range {
		if strings.Contains(text.(string), part) {
			b.console.Delete(text)
			found = true
		}
	}
	return found
}

// run is a subtest that also fails if the console shows an error.
func (b browser) run(name string, f func(b browser)) {
	b.t.Run(name, func(t *testing.T) {
		b.t = t
		f(b)
		for text := range b.console.Range {
			t.Error("console:", text)
			b.console.Delete(text)
		}
	})
}

func act[T any](b browser, a chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, 2*patience)
	defer cancel()
	v, err := chromedp.Run(ctx, a)
	check(b.t, err)
	return v
}

// eval works also when the page's own scripts are off.
func eval[T any](b browser, script string) T {
	b.t.Helper()
	return act(b, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
}

// until waits for a condition in JavaScript, also while pages change. Each %s is a string.
func (b browser) until(condition string, texts ...any) {
	b.t.Helper()
	var quoted []any
	for _, text := range texts {
		quoted = append(quoted, must(json.Marshal(text)))
	}
	condition = fmt.Sprintf(condition, quoted...)
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(30 * time.Millisecond) {
		if met, _ := chromedp.Run(ctx, chromedp.Evaluate[bool](`document.readyState == "complete" && !!(`+condition+`)`)); met {
			return
		}
	}
	b.t.Fatalf("not within %v: %s\n%.2000s", patience, condition, eval[string](b, `location + "\n" + (document.querySelector("dialog[open]") ?? document.body).innerText`))
}

func (b browser) open(path string) {
	b.t.Helper()
	act(b, chromedp.Navigate(b.url+b.base+path))
}

// at waits until the browser shows this page of the dashboard.
func (b browser) at(path string) {
	b.t.Helper()
	b.until(`location.pathname == %s`, b.base+path)
}

func (b browser) see(texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.until(`document.body.textContent.replace(/\s+/g, " ").includes(%s)`, text)
	}
}

// click clicks the first element with this selector and label that a pointer can reach.
func (b browser) click(selector, label string) {
	b.t.Helper()
	b.until(`[...document.querySelectorAll(%s)].some(e => {
		if (!(e.textContent + e.ariaLabel).includes(%s) || e.disabled || !e.checkVisibility()) return false;
		e.scrollIntoView({block: "center"});
		const r = e.getClientRects()[0];
		return e.contains(document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2)) && (e.click(), true);
	})`, selector, label)
}

func (b browser) press(keys string) {
	b.t.Helper()
	act(b, chromedp.KeyEvent(keys))
}

func (b browser) fill(selector, text string) {
	b.t.Helper()
	b.until(`(e => e && (e.focus(), e.value = %s, e == document.activeElement))(document.querySelector(%s))`, text, selector)
}

func (b browser) login(name string) {
	b.t.Helper()
	if b.mounted {
		act(b, chromedp.Navigate(b.url+"/login"))
	} else {
		b.open("/login")
	}
	b.fill("[name=token]", b.tokens[name])
	b.press("\r")
	b.at("/")
}

func (b browser) resize(width, height int64) { act(b, chromedp.EmulateViewport(width, height)) }

func (b browser) theme(name string) {
	must(chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: name}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}}))
}

func (b browser) scripts(on bool) {
	must(chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !on}))
}
