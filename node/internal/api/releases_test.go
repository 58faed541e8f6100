package api_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// comparison collects the changes of an OpenAPI document that break a client of the old one.
type comparison struct{ breaks []string }

func (c *comparison) add(at, format string, args ...any) {
	c.breaks = append(c.breaks, at+": "+fmt.Sprintf(format, args...))
}

func breakingChanges(old, now *openapi3.T) []string {
	var c comparison
	for name := range old.Components.Schemas {
		if now.Components.Schemas[name] == nil {
			c.add("schema "+name, "is gone")
		}
	}
	for path, item := range old.Paths.Map() {
		for method, op := range item.Operations() {
			if today := now.Paths.Value(path); today == nil || today.GetOperation(method) == nil {
				c.add(method+" "+path, "is gone")
			} else {
				c.operation(method+" "+path, op, today.GetOperation(method))
			}
		}
	}
	slices.Sort(c.breaks)
	return c.breaks
}

// operation does not compare the types of parameters. They are sent as text, whatever their schema says.
func (c *comparison) operation(at string, old, now *openapi3.Operation) {
	if old.OperationID != now.OperationID {
		c.add(at, "id %s became %s", old.OperationID, now.OperationID)
	}
	for _, p := range old.Parameters {
		if now.Parameters.GetByInAndName(p.Value.In, p.Value.Name) == nil {
			c.add(at, "parameter %s is gone", p.Value.Name)
		}
	}
	for _, p := range now.Parameters {
		if was := old.Parameters.GetByInAndName(p.Value.In, p.Value.Name); p.Value.Required && (was == nil || !was.Required) {
			c.add(at, "parameter %s became required", p.Value.Name)
		}
	}
	if bodyOf(now).Required && !bodyOf(old).Required {
		c.add(at, "the body became required")
	}
	c.content(at+" request", bodyOf(old).Content, bodyOf(now).Content, true)
	for status, response := range old.Responses.Map() {
		if today := now.Responses.Value(status); today == nil {
			c.add(at, "answer %s is gone", status)
		} else {
			c.content(at+" "+status, response.Value.Content, today.Value.Content, false)
		}
	}
}

func bodyOf(op *openapi3.Operation) *openapi3.RequestBody {
	if op.RequestBody == nil {
		return &openapi3.RequestBody{}
	}
	return op.RequestBody.Value
}

func (c *comparison) content(at string, old, now openapi3.Content, request bool) {
	for media, content := range old {
		if now[media] == nil {
			c.add(at, "%s is gone", media)
		} else {
			c.schema(at+" body", content.Schema, now[media].Schema, request)
		}
	}
}

// schema allows a request to accept more than before, and an answer to promise more. A new enum
// or limit is allowed too: it describes what the server did before.
func (c *comparison) schema(at string, oldRef, nowRef *openapi3.SchemaRef, request bool) {
	switch {
	case oldRef == nil:
		return
	case nowRef == nil:
		c.add(at, "is gone")
		return
	case oldRef.Ref != "" && oldRef.Ref != nowRef.Ref:
		c.add(at, "is no longer %s", oldRef.Ref)
		return
	}
	old, now := oldRef.Value, nowRef.Value
	if request && !accepts(now, old) || !request && !accepts(old, now) {
		c.add(at, "type %v became %v", old.Type.Slice(), now.Type.Slice())
	}
	if old.Format == "date-time" && now.Format != old.Format {
		c.add(at, "is no longer a time")
	}
	for _, value := range old.Enum {
		if now.Enum != nil && !slices.Contains(now.Enum, value) {
			c.add(at, "value %v is gone", value)
		}
	}
	if request && (less(old.Min, now.Min) || less(now.Max, old.Max) || less(now.MaxItems, old.MaxItems) || less(now.MaxLength, old.MaxLength)) {
		c.add(at, "has a tighter limit")
	}
	for _, name := range now.Required {
		if request && !slices.Contains(old.Required, name) {
			c.add(at+"."+name, "became required")
		}
	}
	for _, name := range old.Required {
		if !request && !slices.Contains(now.Required, name) {
			c.add(at+"."+name, "became optional")
		}
	}
	for name, field := range old.Properties {
		c.schema(at+"."+name, field, now.Properties[name], request)
	}
	c.schema(at+"[]", old.Items, now.Items, request)
	c.schema(at+".*", old.AdditionalProperties.Schema, now.AdditionalProperties.Schema, request)
	choices := slices.Concat(now.AnyOf, now.OneOf)
	for _, choice := range slices.Concat(old.AnyOf, old.OneOf) {
		if i := slices.IndexFunc(choices, func(s *openapi3.SchemaRef) bool { return s.Ref == choice.Ref }); i < 0 {
			c.add(at, "can no longer be %s", choice.Ref)
		} else {
			c.schema(at, choice, choices[i], request)
		}
	}
}

// accepts reports whether wide has each type of narrow. A schema without a type has all types.
// The document of 1.3 calls every list nullable, so null does not count for a list.
func accepts(wide, narrow *openapi3.Schema) bool {
	have, need := wide.Type.Slice(), narrow.Type.Slice()
	return len(have) == 0 || len(need) > 0 && !slices.ContainsFunc(need, func(one string) bool {
		return !slices.Contains(have, one) && (one != "null" || !slices.Contains(need, "array"))
	})
}

func less[T uint64 | float64](a, b *T) bool { return a != nil && b != nil && *a < *b }

func parseDocument(text []byte) *openapi3.T { return must(openapi3.NewLoader().LoadFromData(text)) }

// The clients of the last release must work with these nodes.
func TestTheAPIOfTheLastReleaseStays(t *testing.T) {
	t.Parallel()
	now := parseDocument([]byte(newSite(t).start("n1").do("GET /openapi.json", "").want(200).body))
	for _, change := range breakingChanges(parseDocument(must(os.ReadFile("testdata/openapi-last-release.json"))), now) {
		t.Error(change)
	}
}

func TestBreakingChangesOfTheAPIAreFound(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	text := must(os.ReadFile("testdata/openapi-last-release.json"))
	old := parseDocument(text)
	var now *openapi3.T
	schema := func(name string) *openapi3.Schema { return now.Components.Schemas[name].Value }
	field := func(of, name string) *openapi3.Schema { return schema(of).Properties[name].Value }
	audit := func() *openapi3.Operation { return now.Paths.Value("/v1/audit").Get }
	for want, change := range map[string]func(){
		"GET /v1/audit: is gone":            func() { now.Paths.Delete("/v1/audit") },
		"id getAudit became audit":          func() { audit().OperationID = "audit" },
		"parameter queue is gone":           func() { audit().Parameters = audit().Parameters[1:] },
		"parameter queue became required":   func() { audit().Parameters[0].Value.Required = true },
		"the body became required":          func() { audit().RequestBody = now.Paths.Value("/v1/lease").Post.RequestBody },
		"answer 200 is gone":                func() { audit().Responses.Delete("200") },
		"application/json is gone":          func() { audit().Responses.Status(200).Value.Content = nil },
		"schema Act: is gone":               func() { delete(now.Components.Schemas, "Act") },
		"[].who: is gone":                   func() { delete(schema("Act").Properties, "who") },
		"[].who: became optional":           func() { schema("Act").Required = nil },
		"type [string] became [string null": func() { field("Act", "who").Type = &openapi3.Types{"string", "null"} },
		"type [integer] became [string]":    func() { field("NewJob", "priority").Type = &openapi3.Types{"string"} },
		"priority: has a tighter limit":     func() { field("NewJob", "priority").Max = new(8.0) },
		"body.queue: became required":       func() { schema("NewJob").Required = []string{"kind", "queue"} },
		"value update is gone":              func() { field("NewJob", "on_duplicate").Enum = []any{"refuse", "replace"} },
		"body.at: is no longer a time":      func() { field("NewJob", "at").Format = "" },
		"error: is gone":                    func() { delete(schema("Line").Properties, "error") }, // one of two choices
	} {
		now = parseDocument(text)
		change()
		if got := strings.Join(breakingChanges(old, now), "\n"); !strings.Contains(got, want) {
			t.Errorf("found %q, want %q", got, want)
		}
	}

	now = parseDocument(text)
	field("QueueList", "queues").Type = &openapi3.Types{"array"}
	now.Paths.Value("/v1/lease/settle").Post.RequestBody.Value.Content["application/json"].Schema.Value.Type = &openapi3.Types{"array"}
	field("Job", "state").Enum = []any{"waiting", "delayed", "active", "completed", "dead", "cancelled"}
	schema("NewJob").Properties["colour"] = openapi3.NewStringSchema().NewRef()
	if got := breakingChanges(old, now); got != nil {
		t.Errorf("lists without null, a new enum and a new field break nothing, but found %q", got)
	}
}
