package api

import (
	"encoding/json"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/kelpiehq/kelpie/internal/basics/release"
)

// Users generate clients from the OpenAPI document at /openapi.json. The document is not written by hand. It is
// built from the table of routes and the Go types of their bodies, so that it follows changes of the code.
// schema.go derives the schemas of those types.

// document is the OpenAPI document.
type document struct {
	OpenAPI    string                          `json:"openapi"`
	Info       map[string]string               `json:"info"`
	Servers    []map[string]string             `json:"servers,omitempty"`
	Paths      map[string]map[string]operation `json:"paths"` // by path and method
	Components struct {
		Schemas         map[string]*jsonschema.Schema `json:"schemas"`
		SecuritySchemes map[string]map[string]string  `json:"securitySchemes"`
	} `json:"components"`
}

type operation struct {
	ID          string                     `json:"operationId"`
	Summary     string                     `json:"summary"`
	Description string                     `json:"description,omitempty"`
	Security    []map[string][]string      `json:"security,omitempty"`
	Parameters  []parameter                `json:"parameters,omitempty"`
	RequestBody bodyDescription            `json:"requestBody,omitzero"`
	Responses   map[string]bodyDescription `json:"responses"`
}

type parameter struct {
	In          string             `json:"in"`
	Name        string             `json:"name"`
	Description string             `json:"description"`
	Required    bool               `json:"required,omitempty"`
	Schema      *jsonschema.Schema `json:"schema"`
}

// bodyDescription describes a request or a response.
type bodyDescription struct {
	Description string                `json:"description,omitempty"`
	Required    bool                  `json:"required,omitempty"`
	Content     map[string]*mediaType `json:"content,omitempty"`
}

type mediaType struct {
	Schema  *jsonschema.Schema `json:"schema,omitempty"`
	Example json.RawMessage    `json:"example,omitempty"`
}

// describe builds the OpenAPI document, and adds the schemas of all bodies to all.
func describe(routes []route, all schemas) *document {
	d := &document{
		OpenAPI: "3.1.0", Info: map[string]string{"title": "Kelpie", "version": release.Number(), "description": conventions},
		Paths: map[string]map[string]operation{},
	}
	for _, rt := range routes {
		all.contentOf(rt.body)
	}
	for _, s := range all { // so far only requests, which refuse unknown fields; answers may get new fields
		s.AdditionalProperties = &jsonschema.Schema{Not: &jsonschema.Schema{}} // false
	}
	for _, rt := range routes {
		method, path, _ := strings.Cut(rt.pattern, " ")
		if d.Paths[path] == nil {
			d.Paths[path] = map[string]operation{}
		}
		d.Paths[path][strings.ToLower(method)] = rt.operation(all)
	}
	d.Components.Schemas = all.byName()
	d.Components.SecuritySchemes = map[string]map[string]string{"token": {"type": "http", "scheme": "bearer", "description": `From "kelpie token new".`}}
	return d
}

func (rt *route) operation(all schemas) operation {
	op := operation{
		ID: rt.id, Summary: rt.summary, Description: rt.doc,
		RequestBody: bodyDescription{Required: rt.body != nil && rt.emptyBody == "", Content: all.contentOf(rt.body)},
		Responses:   map[string]bodyDescription{"default": {Description: "A problem", Content: all.contentOf(media{mediaProblem, problem{}})}},
	}
	for _, role := range rt.roles {
		op.Security = append(op.Security, map[string][]string{"token": {string(role)}})
	}
	for _, set := range rt.orAll {
		op.Security = append(op.Security, map[string][]string{"token": texts(set)})
	}
	for _, p := range rt.allParams() {
		schema := &jsonschema.Schema{Type: "string", Enum: enumOf(p.values)}
		if p.repeats {
			schema = &jsonschema.Schema{Type: "array", Items: schema}
		}
		op.Parameters = append(op.Parameters, parameter{p.in, p.name, p.doc, p.in == "path", schema})
	}
	for _, content := range op.RequestBody.Content {
		if content.Example = json.RawMessage(rt.example); content.Schema.Items != nil && rt.example[0] != '[' {
			content.Example = json.RawMessage("[" + rt.example + "]")
		}
	}
	for status, body := range rt.answers {
		op.Responses[strconv.Itoa(status)] = bodyDescription{Description: http.StatusText(status), Content: all.contentOf(body)}
	}
	return op
}

// contentOf describes a body by media type. The schema of a stream is that of one line.
func (all schemas) contentOf(body any) map[string]*mediaType {
	switch body := body.(type) {
	case nil:
		return nil
	case media:
		return map[string]*mediaType{body.name: {Schema: all.of(body.item)}}
	case either:
		if _, mixed := body[1].(media); mixed {
			content := all.contentOf(body[0])
			maps.Copy(content, all.contentOf(body[1]))
			return content
		}
	}
	return all.contentOf(media{mediaJSON, body})
}
