package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// httpSchema has the keywords that the Go tests check. TestGeneratedClient uses a complete validator.
type httpSchema struct {
	Ref                  string `json:"$ref"`
	Type                 any
	Pattern              string
	Enum                 []any
	AnyOf, PrefixItems   []httpSchema
	Items                *httpSchema
	Properties           map[string]httpSchema
	AdditionalProperties json.RawMessage
	Required             []string
}

type httpDescribedBody struct {
	Content map[string]struct {
		Schema httpSchema
		Events map[string]httpSchema `json:"x-events"`
	}
}

type httpDescribedOperation struct {
	Parameters []struct{ Name string }
	Responses  map[string]httpDescribedBody
}

type httpAPIDescription struct {
	Paths      map[string]map[string]httpDescribedOperation
	Components struct{ Schemas map[string]httpSchema }
}

// httpNoCluster is enough of a heap to serve /openapi.json.
type httpNoCluster struct{ web.Heap }

func (httpNoCluster) InDoubt() uint64 { return 0 }

var httpDescription = sync.OnceValue(func() (d *httpAPIDescription) {
	s, err := web.New(web.Config{Heap: httpNoCluster{}})
	if err != nil {
		panic(err)
	}
	w := (&httpServer{server: s}).ask("GET", "/openapi.json", "")
	if err := errors.Join(json.Unmarshal(w.Body.Bytes(), &d), s.Close(context.Background())); err != nil || w.Code != 200 {
		panic(fmt.Sprint(err, w.Body))
	}
	return d
})

func (s httpSchema) validateJSON(b []byte) error {
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	return s.validate(v)
}

// validate is stricter than JSON Schema in one respect: it rejects properties that are not described.
func (s httpSchema) validate(v any) error {
	switch {
	case s.Ref != "":
		return httpDescription().Components.Schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")].validate(v)
	case s.AnyOf != nil && !slices.ContainsFunc(s.AnyOf, func(x httpSchema) bool { return x.validate(v) == nil }):
		return fmt.Errorf("%v matches no alternative", v)
	case s.Type == nil:
		return nil
	case s.Enum != nil && !slices.Contains(s.Enum, v):
		return fmt.Errorf("%v is not one of %v", v, s.Enum)
	}
	var err error
	kind := "null"
	switch x := v.(type) {
	case bool:
		kind = "boolean"
	case float64:
		if kind = "number"; s.Type != kind && x == math.Trunc(x) {
			kind = "integer"
		}
	case string:
		if kind = "string"; !regexp.MustCompile(s.Pattern).MatchString(x) {
			err = fmt.Errorf("%q does not match %s", x, s.Pattern)
		}
	case []any:
		kind, err = "array", s.validateArray(x)
	case map[string]any:
		kind, err = "object", s.validateObject(x)
	}
	if !strings.Contains(fmt.Sprint(s.Type), kind) {
		return fmt.Errorf("got %s, want %v", kind, s.Type)
	}
	return err
}

func (s httpSchema) validateArray(elements []any) error {
	if s.Items == nil && len(elements) != len(s.PrefixItems) {
		return fmt.Errorf("got %d elements, want %d", len(elements), len(s.PrefixItems))
	}
	for i, element := range elements {
		schema := s.Items
		if schema == nil {
			schema = &s.PrefixItems[i]
		}
		if err := schema.validate(element); err != nil {
			return fmt.Errorf("%d: %w", i, err)
		}
	}
	return nil
}

func (s httpSchema) validateObject(properties map[string]any) error {
	for _, name := range s.Required {
		if _, ok := properties[name]; !ok {
			return fmt.Errorf("%s is missing", name)
		}
	}
	for name, value := range properties {
		schema, ok := s.Properties[name]
		if !ok && json.Unmarshal(s.AdditionalProperties, &schema) != nil {
			return fmt.Errorf("%s is not described", name)
		}
		if err := schema.validate(value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func TestHTTPSchemasRejectInvalidValues(t *testing.T) {
	for _, row := range [][2]string{
		{"Lock", `{"name":"a","token":1,"ms_left":1,"holder":"b"}`},
		{"LockList", `{"locks":null}`},
		{"LockList", `{"locks":[],"other":1}`},
		{"DocumentEntry", `{"text":"milk"}`},
		{"DocumentEdit", `{"changes":[["+",{}]]}`},
		{"DocumentEdit", `{"changes":[["?","a"]]}`},
		{"TransactionRequest", `{"do":[{"malloc":{"size":1.5}}]}`},
	} {
		if (httpSchema{Ref: row[0]}).validateJSON([]byte(row[1])) == nil {
			t.Errorf("%s accepts %s", row[0], row[1])
		}
	}
}

// Some events occur only when nodes fail, so this test calls the encoders directly.
func TestHTTPSchemasOfEvents(t *testing.T) {
	check := func(path, kind string, event json.Marshaler) {
		schema, ok := httpDescription().Paths[path]["get"].Responses["200"].Content["text/event-stream"].Events[kind]
		if err := schema.validateJSON(message.JSON(event)); !ok || err != nil {
			t.Errorf("%s, event %s: described: %t, error: %v", path, kind, ok, err)
		}
	}
	changes, err := document.ParseChanges([]byte(`[["+",0,{"_id":"a"},null],["-","a","s"],["M",{"_id":"a","n":1}],[">",1,"a","b"],["HEAD_M",null],["NEXT_M","b"]]`))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range []client.DocumentEvent{
		{Kind: client.DocumentWhole, Document: &client.Document{Keyed: true, Prev: "p"}, Edits: []string{"e"}},
		{Kind: client.DocumentChanged, Changes: changes, Edits: []string{"e"}},
		{Kind: client.DocumentCurrent}, {Kind: client.DocumentGone}, {Kind: client.DocumentRolledBack},
		{Kind: client.DocumentState}, {Kind: client.DocumentState, Fresh: true},
	} {
		check("/v1/documents/{ns}/{id}/watch", e.Kind, e)
	}
	for _, kind := range []string{client.WatchReset, client.WatchPut, client.WatchRemove, client.WatchExpire, client.WatchReady, client.WatchState} {
		check("/v1/tables/{name}", kind, client.TableEvent{Kind: kind, Silence: time.Second})
	}
}
