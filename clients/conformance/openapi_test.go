package conformance

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// document is the /openapi.json of the nodes.
type document struct {
	mux        *http.ServeMux
	operations map[string]*openapi3.Operation // by route, such as "POST /v1/lease"
}

var loaded struct {
	sync.Once
	*document
}

func loadDocument(t *testing.T, c *cluster) *document {
	loaded.Do(func() {
		api, err := openapi3.NewLoader().LoadFromData(c.call(t, "GET /openapi.json", ""))
		check(t, err)
		for _, s := range api.Components.Schemas {
			s.Value.AdditionalProperties.Has = new(false) // nodes refuse unknown fields
			for _, field := range s.Value.Properties {
				field.Value.Nullable = field.Value.Type == nil // as in OpenAPI 3.1, which the checker does not follow here
			}
		}
		d := &document{http.NewServeMux(), map[string]*openapi3.Operation{}}
		for path, item := range api.Paths.Map() {
			for method, op := range item.Operations() {
				d.mux.Handle(method+" "+path, http.NotFoundHandler())
				d.operations[method+" "+path] = op
			}
		}
		loaded.document = d
	})
	if loaded.document == nil {
		t.Fatal("/openapi.json was not loaded")
	}
	return loaded.document
}

// check returns the route of a request, and an error if the request does not fit the document.
func (d *document) check(r *http.Request, body []byte) (route string, err error) {
	_, route = d.mux.Handler(r)
	op := d.operations[route]
	if op == nil {
		return route, errors.New("there is no such route")
	}
	for name := range r.URL.Query() {
		if op.Parameters.GetByInAndName("query", name) == nil {
			return route, fmt.Errorf("there is no parameter %s", name)
		}
	}
	switch {
	case len(body) == 0 && (op.RequestBody == nil || !op.RequestBody.Value.Required):
		return route, nil
	case op.RequestBody == nil:
		return route, errors.New("the route takes no body")
	}
	media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	content := op.RequestBody.Value.Content[media]
	if content == nil {
		return route, fmt.Errorf("the route takes no body of type %q", media)
	}
	values := [][]byte{body}
	if media == "application/jsonl" {
		values = bytes.Split(bytes.TrimSpace(body), []byte("\n"))
	}
	for _, text := range values {
		var v any
		if err := json.Unmarshal(text, &v); err != nil {
			return route, err
		}
		if err := content.Schema.Value.VisitJSON(v); err != nil {
			return route, err
		}
	}
	return route, nil
}

func TestTheCheckOfRequestsCanFail(t *testing.T) {
	t.Parallel()
	d := loadDocument(t, sharedCluster(t))
	for _, tt := range []struct {
		path, media, body string
		fits              bool
	}{
		{"/v1/lease", "json", `{"queues":["a"]}`, true},
		{"/v1/lease", "json", `{"queues":["a"],"max":101}`, false},
		{"/v1/lease", "json", `{"queues":["a"],"colour":"red"}`, false},
		{"/v1/lease", "xml", `{"queues":["a"]}`, false},
		{"/v1/lease?colour=red", "json", `{"queues":["a"]}`, false},
		{"/v1/leases", "json", `{"queues":["a"]}`, false},
		{"/v1/lease/settle", "json", `[{"lease":"a","outcome":"completed","result":null}]`, true},
		{"/v1/lease/settle", "json", `[{"lease":"a","outcome":"done"}]`, false},
		{"/v1/lease/settle", "json", `[{"lease":"a","outcome":"completed","result":NaN}]`, false},
		{"/v1/jobs", "jsonl", `{"kind":"a"}` + "\n" + `{"kind":"a"}`, true},
		{"/v1/jobs", "jsonl", `{"kind":"a"}` + "\n" + `{"kind":1}`, false},
	} {
		r := httptest.NewRequest("POST", tt.path, strings.NewReader(tt.body))
		r.Header.Set("Content-Type", "application/"+tt.media)
		if _, err := d.check(r, []byte(tt.body)); (err == nil) != tt.fits {
			t.Errorf("%+v: the check says %v", tt, err)
		}
	}
}
