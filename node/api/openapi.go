package api

import (
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/kelpiehq/kelpie/internal/view"
)

// describe writes the OpenAPI document. It does not use huma.Register, whose errors are
// configured by package variables that a program with its own huma API would share.
func describe(routes []route) *huma.OpenAPI {
	schemas := huma.NewMapRegistry("#/components/schemas/", huma.DefaultSchemaNamer)
	schemas.RegisterTypeAlias(reflect.TypeFor[view.Time](), reflect.TypeFor[*time.Time]())
	spec := &huma.OpenAPI{
		OpenAPI: "3.1.0",
		Info:    &huma.Info{Title: "Kelpie", Version: "1", Description: conventions},
		Components: &huma.Components{
			Schemas:         schemas,
			SecuritySchemes: map[string]*huma.SecurityScheme{"token": {Type: "http", Scheme: "bearer", Description: `From "kelpie token new".`}},
		},
	}
	for _, rt := range routes {
		contentOf(schemas, rt.body)
	}
	ofRequests := maps.Clone(schemas.Map())
	for _, rt := range routes {
		spec.AddOperation(rt.operation(schemas))
	}
	for name, s := range schemas.Map() {
		if ofRequests[name] == nil {
			s.AdditionalProperties = nil // answers may get new fields
		}
	}
	return spec
}

func (rt *route) operation(schemas huma.Registry) *huma.Operation {
	method, path, _ := strings.Cut(rt.pattern, " ")
	op := &huma.Operation{
		Method: method, Path: path, OperationID: rt.id, Summary: rt.summary, Description: rt.doc,
		Responses: map[string]*huma.Response{"default": {Description: "A problem", Content: contentOf(schemas, media{mediaProblem, problem{}})}},
	}
	for _, role := range rt.roles {
		op.Security = append(op.Security, map[string][]string{"token": {string(role)}})
	}
	for _, p := range rt.allParams() {
		op.Parameters = append(op.Parameters, &huma.Param{In: p.in, Name: p.name, Description: p.doc, Required: p.in == "path", Schema: &huma.Schema{Type: "string"}})
	}
	if rt.body != nil {
		op.RequestBody = &huma.RequestBody{Required: true, Content: contentOf(schemas, rt.body)}
		for _, content := range op.RequestBody.Content {
			content.Example = json.RawMessage(rt.example)
		}
	}
	for status, body := range rt.answers {
		op.Responses[strconv.Itoa(status)] = &huma.Response{Description: http.StatusText(status), Content: contentOf(schemas, body)}
	}
	return op
}

// contentOf describes a body by media type. The schema of a stream is that of one line.
func contentOf(schemas huma.Registry, body any) map[string]*huma.MediaType {
	switch body := body.(type) {
	case nil:
		return nil
	case media:
		return map[string]*huma.MediaType{body.name: {Schema: schemaOf(schemas, body.item)}}
	case either:
		if _, mixed := body[1].(media); mixed {
			all := contentOf(schemas, body[0])
			maps.Copy(all, contentOf(schemas, body[1]))
			return all
		}
	}
	return contentOf(schemas, media{mediaJSON, body})
}

func schemaOf(schemas huma.Registry, v any) *huma.Schema {
	switch v := v.(type) {
	case nil:
		return nil
	case either:
		return &huma.Schema{AnyOf: view.Map(v, func(one any) *huma.Schema { return schemaOf(schemas, one) })}
	}
	return schemas.Schema(reflect.TypeOf(v), true, "")
}
