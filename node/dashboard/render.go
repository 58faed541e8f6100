package dashboard

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"embed"
	"fmt"
	"hash/crc32"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Every page is an HTML template inside a common layout. The templates and the static files are embedded in the
// program, so a node needs no further files. A handler passes its own data to render. render wraps it in a frame,
// which adds what all pages need, such as the user, the user's roles and the snapshot.

//go:embed static templates
var files embed.FS

// frame is the value of $ in the template "main" of a page. Data is the value that the page's handler has passed to
// render.
type frame struct {
	Data                any
	Title, Tab          string
	Notice              notice
	User, Prefix        string
	Operate, Payload    bool               // whether the caller has these roles
	AllQueues, HasToken bool               // the caller may use all queues; the caller can log out
	IsPerson            bool               // an application or a proxy has done the login
	Snapshot            *overview.Snapshot // nil before the login
	r                   *request
}

// Here returns the address of this page with some parameters changed; "" removes one.
func (f frame) Here(pairs ...any) string { return link(f.r.URL.RequestURI(), pairs...) }

// Value returns a parameter of the request.
func (f frame) Value(name string) string { return f.r.value(name) }

// IsRefused reports whether the page shows a filter that was refused because of an invalid value.
func (f frame) IsRefused() bool {
	_, ok := f.Data.(wrongFilter)
	return ok
}

// Invalid returns the attributes of a field of the filter if the page has refused its value.
func (f frame) Invalid(name string) template.HTMLAttr {
	if wrong, ok := f.Data.(wrongFilter); ok && wrong.Field == name {
		return ` aria-invalid="true" aria-describedby="refusal"`
	}
	return ""
}

// Away returns a text that names the queues missing from the page because their Redis master does not answer, or
// "".
func (f frame) Away() string { return store.AwayText(f.Snapshot.Away) }

// QueueIsAway reports whether the filter names a queue whose master is away.
func (f frame) QueueIsAway() bool { return slices.Contains(f.Snapshot.Away, f.Value("queue")) }

// IsPartial reports whether the filter covers any queue whose master is away.
func (f frame) IsPartial() bool {
	return f.QueueIsAway() || f.Value("queue") == "" && len(f.Snapshot.Away) > 0
}

// MayRetry reports whether the caller may retry jobs and run schedules.
func (f frame) MayRetry() bool { return f.r.caller != nil && f.r.caller.MayRetry() }

// IsMounted reports whether an application serves the page.
func (f frame) IsMounted() bool { return f.r.source.Guard.IsMounted() }

// Docs returns the address of the API's documentation. It does not use the pages' base, because on loopback the
// pages move below loopbackBase while the API stays.
func (f frame) Docs() string { return f.r.source.BasePath + "/docs" }

// IsGet reports whether a reload of the page is harmless.
func (f frame) IsGet() bool { return f.r.Method == http.MethodGet }

// Back is the address of the page before.
func (f frame) Back() string { return f.r.back() }

// tabs says which tab of the navigation is highlighted for a page without a tab of its own.
var tabs = map[string]string{"problems": "overview", "job": "jobs", "jobform": "jobs", "queue": "queues", "schedule": "schedules", "flow": "flows", "step": "flows"}

// render answers with templates/NAME.html, which defines "main". It may use the templates of
// layout.html and of each *.part.html.
func (r *request) render(name, title string, data any) error {
	return r.renderStatus(http.StatusOK, name, title, data)
}

func (r *request) renderStatus(status int, name, title string, data any) error {
	f := frame{Data: data, Title: title, Tab: cmp.Or(tabs[name], name), Notice: r.takeNotice(), r: r}
	if wrong, ok := data.(wrongFilter); ok {
		f.Tab = wrong.Path[1:]
	}
	if c := r.caller; c != nil {
		f.User, f.IsPerson = c.Actor(), c.IsUser || c.User != ""
		f.HasToken = !f.IsPerson && c.Name != access.OpenName
		f.Operate, f.Payload, f.AllQueues = c.Has(access.Operate), c.Has(access.Payload), c.AllQueues()
	}
	if r.monitor != nil {
		f.Prefix, f.Snapshot = store.Of(r.client).Prefix(), r.snapshot()
	}
	t, err := templates.get(name+" "+r.zone.String()+" "+r.base, func() (*template.Template, error) {
		return template.New("layout.html").Funcs(functions(r.zone, r.base)).ParseFS(files, "templates/layout.html", "templates/*.part.html", "templates/"+name+".html")
	})
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := t.Execute(&b, f); err != nil {
		return err
	}
	r.send(status, "text/html; charset=utf-8", b.Bytes())
	return nil
}

// templates are parsed on first use, for each page, time zone and base path.
var templates memo[*template.Template]

// memo is a small cache for values that are slow to build. When it is full, it drops all its values.
type memo[T any] struct {
	mu     sync.Mutex
	values map[string]T
}

const memoSize = 100

func (m *memo[T]) get(key string, build func() (T, error)) (T, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v, ok := m.values[key]; ok {
		return v, nil
	}
	if m.values == nil || len(m.values) == memoSize {
		m.values = map[string]T{}
	}
	v, err := build()
	if err == nil {
		m.values[key] = v
	}
	return v, err
}

var compressors = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return w
}}

// send answers with a whole body. It ignores write errors, because the browser may be gone.
func (r *request) send(status int, media string, body []byte) {
	r.renewDeadline()
	r.w.Header().Set("Content-Type", media)
	r.w.Header().Set("Vary", "Accept-Encoding")
	if !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		r.w.WriteHeader(status)
		_, _ = r.w.Write(body)
		return
	}
	r.w.Header().Set("Content-Encoding", "gzip")
	r.w.WriteHeader(status)
	z := compressors.Get().(*gzip.Writer)
	defer compressors.Put(z)
	z.Reset(r.w)
	_, _ = z.Write(body)
	_ = z.Close()
}

var staticTypes = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// staticVersion is a checksum of all static files. It is part of their addresses, so that browsers can cache them
// forever and still get new files after an upgrade.
var staticVersion = sync.OnceValue(func() string {
	sum := crc32.NewIEEE()
	names, _ := fs.Glob(files, "static/*") // embedded files cannot fail
	for _, name := range names {
		b, _ := files.ReadFile(name)
		_, _ = sum.Write(b)
	}
	return fmt.Sprintf("%x", sum.Sum32())
})

func serveStatic(r *request) error {
	name := r.PathValue("file")
	b, err := files.ReadFile("static/" + name)
	if err != nil {
		return fail(http.StatusNotFound, "There is no file %.200s.", name)
	}
	if r.value("v") == staticVersion() { // during an upgrade, the page may be from another release
		r.w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	r.send(http.StatusOK, staticTypes[path.Ext(name)], b)
	return nil
}
