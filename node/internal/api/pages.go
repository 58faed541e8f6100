package api

import (
	"cmp"
	"fmt"
	"html"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A node documents its own API, so that somebody with only curl and an address can get started. /docs lists all
// routes and types, and each error's type is the path of a page that explains it. These pages are generated from
// the same routes as the OpenAPI document. A browser gets them as HTML, and other clients as plain text.

const conventions = `Every node answers for the whole cluster. Bodies are JSON. Times are RFC 3339, and durations are
strings such as "90s", "1h30m" or "2d". Unknown fields and parameters are refused. Answers may get
new fields at any time. Errors are application/problem+json; "detail" says what is wrong.`

const (
	tokenHint = `Unless the node runs with --http-open, as "kelpie dev" does, add this to each command:
-H 'Authorization: Bearer klp_...'. "kelpie token new" makes a token.`
	loginHint = `This API is mounted in an application. Add its login to each command; tokens of Kelpie do not work.`
)

const quickStart = `

Enqueue a job. The answer has its id:
  curl URL/v1/queues/default/jobs -d '{"kind":"echo","await":true,"payload":{"hello":"world"}}'

Wait for its end. If it does not start, "waits_for" says why:
  curl 'URL/v1/jobs/ID?wait=30s'

List the jobs that have used all their attempts, and retry one:
  curl 'URL/v1/queues/default/jobs?state=dead'
  curl -X POST URL/v1/queues/default/jobs/ID/retry

Watch all queues:
  curl -N URL/v1/events

The OpenAPI document is at URL/openapi.json`

// pageRoutes are the routes that the OpenAPI document leaves out.
func pageRoutes() []route {
	return []route{
		{pattern: "GET /openapi.json", serve: func(c *call) error { return c.reply(http.StatusOK, c.spec) }},
		{pattern: "GET /docs", serve: docsPage},
		{pattern: "GET /problems/{type}", serve: problemPage},
		{pattern: "/", serve: noRoute},
	}
}

type section struct{ title, text string }

func (t problemType) section() section {
	return section{fmt.Sprintf("%d %s", t.status, t.path()), t.title + ". " + t.advice}
}

func problemPage(c *call) error {
	for _, t := range problemTypes {
		if t.name == c.r.PathValue("type") {
			return c.page(t.section())
		}
	}
	return notFound.errorf("there is no such problem; /docs lists them")
}

func docsPage(c *call) error {
	scheme, hint := "http://", tokenHint
	if c.r.TLS != nil || c.r.Header.Get("X-Forwarded-Proto") == "https" {
		scheme = "https://"
	}
	if c.source.Guard.IsMounted() {
		hint = loginHint
	}
	base := scheme + c.r.Host + c.source.BasePath
	named := c.spec.Components.Schemas
	all := []section{{"Kelpie HTTP API", conventions}, {"Quick start", hint + strings.ReplaceAll(quickStart, "URL", base)}}
	for _, rt := range c.routes {
		all = append(all, section{rt.pattern, rt.text(c.schemas)})
	}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		all = append(all, section{name, fieldsText(named[name])})
	}
	return c.page(append(all, view.Map(problemTypes, problemType.section)...)...)
}

func (rt *route) text(all schemas) string {
	lines := []string{strings.TrimSpace(rt.summary + ". " + rt.doc), ""}
	add := func(name, text string) { lines = append(lines, fmt.Sprintf("  %-23s %s", name, text)) }
	body := func(name string, v any) {
		content := all.contentOf(v)
		for _, media := range slices.Sorted(maps.Keys(content)) {
			add(name, typeText(content[media].Schema)+" ("+media+")")
		}
	}
	add("role", cmp.Or(rt.rolesText(), "none"))
	for _, p := range rt.params {
		add(p.in+" "+p.name, p.doc)
	}
	if body("body", rt.body); rt.example != "" {
		add("example", rt.example)
	}
	for _, status := range slices.Sorted(maps.Keys(rt.answers)) {
		name := fmt.Sprint("answer ", status)
		if body(name, rt.answers[status]); rt.answers[status] == nil {
			add(name, "no body")
		}
	}
	return strings.Join(lines, "\n")
}

func fieldsText(s *jsonschema.Schema) string {
	return strings.Join(view.Map(slices.Sorted(maps.Keys(s.Properties)), func(name string) string {
		kind := typeText(s.Properties[name])
		if !isRequired(s, name) {
			kind += ", optional"
		}
		return strings.TrimRight(fmt.Sprintf("  %-18s %-20s %s", name, kind, s.Properties[name].Description), " ")
	}), "\n")
}

func typeText(s *jsonschema.Schema) string {
	switch {
	case s == nil:
		return "bytes"
	case s.Ref != "":
		return s.Ref[strings.LastIndex(s.Ref, "/")+1:]
	case s.AnyOf != nil:
		return strings.Join(view.Map(s.AnyOf, typeText), " or ")
	case s.Items != nil:
		return "array of " + typeText(s.Items)
	case s.Enum != nil:
		return join(s.Enum, "|")
	case s.Format == "date-time":
		return "time"
	}
	return cmp.Or(typeOf(s), "any JSON")
}

const pageHead = `<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Kelpie HTTP API</title><style>
:root{color-scheme:light dark}body{font:15px/1.5 system-ui,sans-serif;margin:0 auto;padding:1rem;max-width:90rem}
h2{font-size:1.1rem;border-bottom:1px solid #8886;overflow-wrap:anywhere}pre{white-space:pre-wrap;overflow-wrap:anywhere;font-size:13px}
nav a{display:block;font-size:13px;text-decoration:none}
@media(min-width:70rem){body{display:grid;grid-template-columns:21rem 1fr;gap:2rem}nav{order:-1;position:sticky;top:0;max-height:100vh;overflow:auto}}
</style>`

// page sends the sections as HTML to a browser, and as plain text to other clients. The HTML loads no further
// files.
func (c *call) page(sections ...section) error {
	var text, links []byte
	if !strings.Contains(c.r.Header.Get("Accept"), "text/html") {
		for _, s := range sections {
			text = fmt.Appendf(text, "# %s\n\n%s\n\n", s.title, s.text)
		}
		return c.send(http.StatusOK, "text/plain; charset=utf-8", text)
	}
	anchor := strings.NewReplacer(" ", "-", "{", "", "}", "")
	for _, s := range sections {
		title := html.EscapeString(s.title)
		text = fmt.Appendf(text, "<h2 id=\"%s\">%s</h2><pre>%s</pre>\n", anchor.Replace(title), title, html.EscapeString(s.text))
		links = fmt.Appendf(links, "<a href=\"%s/docs#%s\">%s</a>\n", c.source.BasePath, anchor.Replace(title), title)
	}
	c.w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	return c.send(http.StatusOK, "text/html; charset=utf-8", fmt.Appendf(nil, "%s<main>%s</main><nav>%s</nav></html>", pageHead, text, links))
}
