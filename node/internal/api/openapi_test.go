package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/routers"
)

// document is /openapi.json as kin-openapi reads it.
type document struct {
	*openapi3.T
	mux    *http.ServeMux
	routes map[string]*routers.Route // by pattern
}

var loaded struct {
	sync.Once
	document
}

func (c client) document() document {
	loaded.Do(func() {
		text := c.do("GET /openapi.json", "").want(200).body
		d := document{must(openapi3.NewLoader().LoadFromData([]byte(text))), http.NewServeMux(), map[string]*routers.Route{}}
		for _, s := range d.Components.Schemas {
			s.Value.AdditionalProperties.Has = new(false) // today's answers have only today's fields
			for _, field := range s.Value.Properties {
				allowNull(field)
			}
		}
		for path, item := range d.Paths.Map() {
			for method, op := range item.Operations() {
				d.mux.Handle(method+" "+path, http.NotFoundHandler())
				d.routes[method+" "+path] = &routers.Route{Spec: d.T, Path: path, PathItem: item, Method: method, Operation: op}
			}
		}
		loaded.document = d
	})
	return loaded.document
}

// allowNull lets a schema without a type accept null, as OpenAPI 3.1 says. The validator follows 3.0 there.
func allowNull(ref *openapi3.SchemaRef) {
	if ref == nil {
		return
	}
	if s := ref.Value; s.Type.IsEmpty() && len(s.AnyOf)+len(s.OneOf)+len(s.AllOf) == 0 {
		s.Nullable = true
	}
	allowNull(ref.Value.AdditionalProperties.Schema)
}

// check holds an answer against the document, and the request too if it was accepted.
func (d document) check(r *http.Request, body string, a answer) error {
	_, pattern := d.mux.Handler(r)
	if d.routes[pattern] == nil {
		return errors.New("it has no such route")
	}
	op := d.routes[pattern].Operation
	if a.status < 300 {
		for name := range r.URL.Query() {
			if op.Parameters.GetByInAndName("query", name) == nil {
				return fmt.Errorf("it has no parameter %s", name)
			}
		}
		if op.RequestBody != nil && !a.has(`"error":`) { // else some lines may be wrong
			content, media := op.RequestBody.Value.Content, "application/jsonl"
			if content[media] == nil || strings.HasPrefix(strings.TrimSpace(body), "[") {
				media = "application/json"
			}
			if err := checkBody(media, content[media], body); err != nil {
				return fmt.Errorf("request: %w", err)
			}
		}
	}
	media, response := a.header.Get("Content-Type"), op.Responses.Status(a.status)
	if response == nil {
		response = op.Responses.Default()
	}
	if content := response.Value.Content[media]; content != nil {
		return checkBody(media, content, a.body)
	} else if a.body != "" || len(response.Value.Content) > 0 {
		return fmt.Errorf("it has no answer %d of type %s", a.status, media)
	}
	return nil
}

// checkBody checks a JSON value, or each value of a stream.
func checkBody(media string, content *openapi3.MediaType, body string) error {
	if media == "application/json" && body != "" && !json.Valid([]byte(body)) {
		return errors.New("the body is not one JSON value")
	}
	for d := json.NewDecoder(strings.NewReader(body)); content.Schema != nil && d.More(); {
		var v any
		if err := d.Decode(&v); err != nil {
			return fmt.Errorf("%s: %w", media, err)
		}
		if err := content.Schema.Value.VisitJSON(v); err != nil {
			return err
		}
	}
	return nil
}

func TestTheDocumentIsValidAndItsCheckCanFail(t *testing.T) {
	c := newSite(t).start("n1")
	d := c.document()
	check(t, d.Validate(t.Context()))
	const call, job = "POST /v1/queues/mail/jobs", `{"kind":"a"}`
	a := c.do(call, job).want(201)
	field, status := a, a
	field.body, status.status = `{"id":"1","colour":"red"}`, 202
	r := c.request(call, nil)
	if d.check(r, `{"kind":1}`, a) == nil || d.check(r, job, field) == nil || d.check(r, job, status) == nil {
		t.Error("a wrong request, field or status fits the document")
	}
	for pattern := range d.routes {
		c.as("").do("GET /docs", "").want(200, "# "+pattern+"\n")
	}
	c.do("GET /docs", "", "Accept", "text/html").want(200, "<h2", "curl "+c.url).without("<script")
	c.raw(c.request("GET /v1/queue", nil)).want(404, "/docs lists")
	c.raw(c.request("GET /v1/lease", nil)).want(405, "takes POST, not GET")
}
